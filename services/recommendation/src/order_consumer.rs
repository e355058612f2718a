//! Reads confirmed orders from `orders.v1` into the model.
//!
//! A thread reads the topic and sends the orders through a bounded channel to a task, which adds them to the model in
//! batches.

use contracts::{
    Timestamp,
    event::{OrderCancelled, OrderConfirmed, OrderPlaced, Topic},
};
use messaging::{InvalidMessage, KafkaError, Message, TopicNames, topic_reader, trace};
use service::health::Component;
use telemetry::spans::Span;
use tokio::{sync::mpsc, task::JoinHandle};

use crate::{metric_definitions::METRICS, model::Model, shared_model::SharedModel};

/// Maximum batch size, and capacity of the channel.
const BATCH: usize = 512;

/// Number of messages per confirmed order, to estimate how far back to read: its placement, its confirmation, and a
/// share of the messages of rejected and cancelled orders.
const MESSAGES_AN_ORDER: usize = 3;

/// A confirmed order, or the end of the backlog.
enum ModelInput {
    /// An order, and its processing span if the trace is recorded. The span ends when the order is in the model.
    Order(OrderConfirmed, Option<Box<Span>>),
    /// All messages that were in the topic at the start have been read.
    CaughtUp,
}

/// Reads confirmed orders from `orders.v1` into the model.
#[derive(Debug)]
pub struct OrderConsumer {
    reader: topic_reader::Handle,
    builder: JoinHandle<()>,
    marker: JoinHandle<()>,
}

impl OrderConsumer {
    /// Starts to read the newest messages of the topic, enough to fill the window, and then new ones.
    ///
    /// When the backlog is loaded, the component becomes ready and other instances can copy the model, as a new build.
    /// Until then the previous model, if there is one, answers requests.
    ///
    /// # Errors
    /// Returns an error if the Kafka client rejects its configuration.
    pub fn start(
        bootstrap: &str,
        topics: &TopicNames,
        window: usize,
        model: SharedModel,
        component: Component,
    ) -> Result<Self, KafkaError> {
        let partitions = usize::from(Topic::Orders.partitions());
        let config = topic_reader::Config {
            bootstrap: bootstrap.to_owned(),
            topics: topics.clone(),
            topic: Topic::Orders,
            start: topic_reader::StartOffset::Last((window * MESSAGES_AN_ORDER).div_ceil(partitions) as i64),
        };
        let (inputs, input_receiver) = mpsc::channel(BATCH);
        let marker_sender = inputs.clone();
        let started_at = Timestamp::now();
        let reader = topic_reader::start(config, move |message| forward(&message, started_at, &inputs))?;
        let mut caught_up = reader.watch_caught_up();
        let marker = tokio::spawn(async move {
            if caught_up.wait_for(|caught_up| *caught_up).await.is_ok() {
                // Queued after every order of the backlog.
                let _ = marker_sender.send(ModelInput::CaughtUp).await;
            }
        });
        let next = (!model.is_empty()).then(|| Model::new(window));
        let builder = ModelBuilder { next, model, component, caught_up: false };
        Ok(Self { reader, builder: tokio::spawn(builder.run(input_receiver)), marker })
    }

    /// Stops reading, and adds the orders already read to the model.
    pub async fn stop(self) {
        self.marker.abort();
        // The channel closes when the reading thread ends, which ends the task as well.
        self.reader.shutdown().await;
        let _ = self.builder.await;
    }
}

/// Sends a confirmed order to the model. Runs on the reading thread.
fn forward(message: &Message, started_at: Timestamp, inputs: &mpsc::Sender<ModelInput>) {
    match decode_order(message) {
        Ok(Some(order)) => {
            // A span for the backlog would extend a finished trace.
            let is_new = message.timestamp.unix_millis() >= started_at.unix_millis();
            let span = is_new.then(|| trace::start_process_span(message, Timestamp::now())).flatten();
            // Fails only if the task has ended; the order is then not needed.
            let _ = inputs.blocking_send(ModelInput::Order(order, span.map(Box::new)));
        }
        Ok(None) => {}
        Err(reason) => {
            METRICS.invalid_messages.add(1, &[]);
            tracing::debug!(
                partition = message.partition,
                offset = message.offset,
                %reason,
                "skipped an invalid message"
            );
        }
    }
}

/// Returns the confirmed order in a message, or `None` for other events. Those of an unknown type are counted as
/// skipped.
fn decode_order(message: &Message) -> Result<Option<OrderConfirmed>, InvalidMessage> {
    if message.is::<OrderConfirmed>() {
        return message.decode().map(Some);
    }
    if !message.is::<OrderPlaced>() && !message.is::<OrderCancelled>() {
        message.skip_unknown_type()?;
    }
    Ok(None)
}

struct ModelBuilder {
    model: SharedModel,
    /// The new model while the backlog is loading. Requests use the previous one until then.
    next: Option<Model>,
    component: Component,
    /// Whether the backlog is loaded. The latency of older orders would be meaningless.
    caught_up: bool,
}

impl ModelBuilder {
    async fn run(mut self, mut inputs: mpsc::Receiver<ModelInput>) {
        let mut batch = Vec::with_capacity(BATCH);
        while inputs.recv_many(&mut batch, BATCH).await > 0 {
            let orders = batch.iter().filter_map(|input| match input {
                ModelInput::Order(order, _) => Some((order.order_id, order.lines.iter().map(|line| &line.sku))),
                ModelInput::CaughtUp => None,
            });
            match &mut self.next {
                Some(next) => orders.for_each(|(order, skus)| {
                    next.add_order(order, skus);
                }),
                None => self.model.add_orders(orders),
            }
            for input in batch.drain(..) {
                match input {
                    ModelInput::Order(order, span) => self.record_latency(&order, span),
                    ModelInput::CaughtUp => self.caught_up(),
                }
            }
        }
    }

    /// Ends the span of an order that was added, and records the time since the order was placed.
    fn record_latency(&self, order: &OrderConfirmed, span: Option<Box<Span>>) {
        if self.caught_up
            && let Some(age) = order.order_id.age(Timestamp::now())
        {
            METRICS.effect_latency.record(age, span.and_then(|span| span.context()));
        }
    }

    fn caught_up(&mut self) {
        self.caught_up = true;
        let build = Some(rand::random());
        match self.next.take() {
            Some(next) => self.model.replace(next, build),
            None => self.model.set_build(build),
        }
        self.component.ready();
    }
}
