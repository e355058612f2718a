//! Encoding of outbox frames: a version and length-prefixed messages.
//!
//! ```text
//! frame   = version:u8 message*
//! message = kind:u8 topic:u8 key:text (event | dead letter) payload:bytes
//! event   = id:16 type:text source:text time:i64 traceparent:text [baggage:text, from kind 2] [tracestate:text, in 3]
//! letter  = count:u8 (name:text value:bytes)*
//! text    = length:u16 UTF-8          bytes = length:u32 octets          numbers are big-endian
//! ```

use std::borrow::Cow;

use contracts::{Timestamp, event::Topic};
use telemetry::{
    baggage::Baggage,
    context::{TraceContext, TraceState},
};
use uuid::Uuid;

const VERSION: u8 = 1;
/// Version of frames that hold events with baggage. Programs that know only version 1 reject it.
const VERSION_WITH_BAGGAGE: u8 = 2;
const VERSION_WITH_TRACE_STATE: u8 = 3;
const EVENT: u8 = 0;
const DEAD_LETTER: u8 = 1;
const EVENT_WITH_BAGGAGE: u8 = 2;
const EVENT_WITH_TRACE_STATE: u8 = 3;

/// Maximum number of headers that a dead letter keeps. A frame holds 255, including the added ones.
pub(super) const MAX_ORIGINAL_HEADERS: usize = 250;
/// Maximum size of a dead letter's key, headers and payload, below the producer's `message.max.bytes`.
const MAX_DEAD_LETTER_BYTES: usize = 3_900_000;
/// Maximum size of header names and values in a dead letter that was too large.
const MAX_HEADER_BYTES: usize = 2_048;

/// An error from decoding a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameDecodeError {
    /// The frame was written by a newer version of the program.
    #[error("unsupported outbox frame version {0}; run the version that wrote it or a newer one")]
    Version(u8),
    /// The frame is truncated or malformed at this byte.
    #[error("corrupt outbox frame at byte {0}")]
    Corrupt(usize),
}

/// A message waiting in the outbox: an event or a dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OutboxMessage<'a> {
    Event {
        topic: Topic,
        key: Cow<'a, str>,
        id: Uuid,
        event_type: Cow<'a, str>,
        source: Cow<'a, str>,
        time: Timestamp,
        trace: Option<TraceContext>,
        trace_state: Option<TraceState>,
        baggage: Option<Baggage>,
        payload: Cow<'a, [u8]>,
    },
    DeadLetter {
        topic: Topic,
        key: Cow<'a, str>,
        headers: Vec<(String, Vec<u8>)>,
        payload: Cow<'a, [u8]>,
    },
}

impl OutboxMessage<'_> {
    /// Removes the payload and the large headers of a dead letter that Kafka would refuse, because the relay never
    /// skips a message. The remaining headers locate the original.
    pub(crate) fn shrink_dead_letter(&mut self) {
        let Self::DeadLetter { key, headers, payload, .. } = self else { return };
        let size =
            key.len() + payload.len() + headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        if size > MAX_DEAD_LETTER_BYTES {
            headers.retain(|(name, value)| name.len().max(value.len()) <= MAX_HEADER_BYTES);
            headers.push(("plumbline-omitted-bytes".to_owned(), payload.len().to_string().into_bytes()));
            *payload = Cow::Borrowed(&[]);
        }
    }
}

/// An outbox frame: the encoded messages of one bucket.
#[derive(Debug)]
pub(crate) struct Frame {
    bytes: Vec<u8>,
    messages: u32,
}

impl Default for Frame {
    fn default() -> Self {
        Self { bytes: vec![VERSION], messages: 0 }
    }
}

impl Frame {
    pub(crate) fn push(&mut self, message: &OutboxMessage<'_>) {
        self.messages += 1;
        match message {
            OutboxMessage::Event { topic, key, id, event_type, source, time, trace, trace_state, baggage, payload } => {
                let (kind, version) = match (trace_state, baggage) {
                    (Some(_), _) => (EVENT_WITH_TRACE_STATE, VERSION_WITH_TRACE_STATE),
                    (None, Some(_)) => (EVENT_WITH_BAGGAGE, VERSION_WITH_BAGGAGE),
                    (None, None) => (EVENT, VERSION),
                };
                self.bytes[0] = self.bytes[0].max(version);
                self.bytes.extend([kind, topic_index(*topic)]);
                self.text(key);
                self.bytes.extend(id.as_bytes());
                self.text(event_type);
                self.text(source);
                self.bytes.extend(time.unix_micros().to_be_bytes());
                match trace {
                    Some(trace) => self.text(&trace.to_string()),
                    None => self.text(""),
                }
                if kind != EVENT {
                    self.text(baggage.as_ref().map_or("", Baggage::as_str));
                }
                if let Some(state) = trace_state {
                    self.text(state.as_str());
                }
                self.octets(payload);
            }
            OutboxMessage::DeadLetter { topic, key, headers, payload } => {
                self.bytes.extend([DEAD_LETTER, topic_index(*topic)]);
                self.text(key);
                let headers = &headers[..headers.len().min(usize::from(u8::MAX))];
                self.bytes.push(headers.len() as u8);
                for (name, value) in headers {
                    self.text(name);
                    self.octets(value);
                }
                self.octets(payload);
            }
        }
    }

    pub(crate) fn len(&self) -> u32 {
        self.messages
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Writes a text, truncated to 64 KiB at a character boundary. Only a malicious key or header can be longer.
    fn text(&mut self, text: &str) {
        let mut length = text.len().min(usize::from(u16::MAX));
        while !text.is_char_boundary(length) {
            length -= 1;
        }
        self.bytes.extend((length as u16).to_be_bytes());
        self.bytes.extend(&text.as_bytes()[..length]);
    }

    fn octets(&mut self, octets: &[u8]) {
        self.bytes.extend((octets.len() as u32).to_be_bytes());
        self.bytes.extend(octets);
    }

    /// Decodes the messages of a frame.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<OutboxMessage<'_>>, FrameDecodeError> {
        let mut reader = FrameReader { bytes, at: 0 };
        match reader.byte()? {
            VERSION..=VERSION_WITH_TRACE_STATE => {}
            other => return Err(FrameDecodeError::Version(other)),
        }
        let mut messages = Vec::new();
        while reader.at < bytes.len() {
            messages.push(reader.message()?);
        }
        Ok(messages)
    }
}

struct FrameReader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> FrameReader<'a> {
    fn message(&mut self) -> Result<OutboxMessage<'a>, FrameDecodeError> {
        let kind = self.byte()?;
        let index = self.byte()?;
        let topic = Topic::ALL.into_iter().find(|topic| topic_index(*topic) == index).ok_or(self.corrupt())?;
        let key = self.text()?.into();
        match kind {
            EVENT | EVENT_WITH_BAGGAGE | EVENT_WITH_TRACE_STATE => Ok(OutboxMessage::Event {
                topic,
                key,
                id: Uuid::from_bytes(self.array()?),
                event_type: self.text()?.into(),
                source: self.text()?.into(),
                time: Timestamp::from_unix_micros(i64::from_be_bytes(self.array()?)).ok_or(self.corrupt())?,
                trace: self.text()?.parse().ok(),
                baggage: match kind {
                    EVENT_WITH_BAGGAGE | EVENT_WITH_TRACE_STATE => Baggage::parse([self.text()?.as_bytes()]),
                    _ => None,
                },
                trace_state: match kind {
                    EVENT_WITH_TRACE_STATE => TraceState::parse([self.text()?.as_bytes()]),
                    _ => None,
                },
                payload: self.octets()?.into(),
            }),
            DEAD_LETTER => {
                let count = self.byte()?;
                let headers = (0..count)
                    .map(|_| Ok((self.text()?.to_owned(), self.octets()?.to_vec())))
                    .collect::<Result<_, FrameDecodeError>>()?;
                Ok(OutboxMessage::DeadLetter { topic, key, headers, payload: self.octets()?.into() })
            }
            _ => Err(self.corrupt()),
        }
    }

    fn corrupt(&self) -> FrameDecodeError {
        FrameDecodeError::Corrupt(self.at)
    }

    fn slice(&mut self, length: usize) -> Result<&'a [u8], FrameDecodeError> {
        let end = self.at.checked_add(length).filter(|&end| end <= self.bytes.len()).ok_or(self.corrupt())?;
        let slice = &self.bytes[self.at..end];
        self.at = end;
        Ok(slice)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FrameDecodeError> {
        let bytes = self.slice(N)?;
        Ok(bytes.try_into().expect("the slice has the requested length"))
    }

    fn byte(&mut self) -> Result<u8, FrameDecodeError> {
        self.array().map(|[byte]| byte)
    }

    fn text(&mut self) -> Result<&'a str, FrameDecodeError> {
        let length = u16::from_be_bytes(self.array()?);
        let at = self.at;
        std::str::from_utf8(self.slice(usize::from(length))?).map_err(|_| FrameDecodeError::Corrupt(at))
    }

    fn octets(&mut self) -> Result<&'a [u8], FrameDecodeError> {
        let length = u32::from_be_bytes(self.array()?);
        self.slice(length as usize)
    }
}

/// Returns the number that identifies a topic in outbox frames.
fn topic_index(topic: Topic) -> u8 {
    match topic {
        Topic::Orders => 0,
        Topic::Stock => 1,
        Topic::Catalog => 2,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_message() -> impl Strategy<Value = OutboxMessage<'static>> {
        let topic = prop::sample::select(Topic::ALL.to_vec());
        let payload = prop::collection::vec(any::<u8>(), 0..200);
        let headers = prop::collection::vec((".{0,8}", prop::collection::vec(any::<u8>(), 0..8)), 0..4);
        let event = (
            topic.clone(),
            ".{0,40}",
            any::<[u8; 16]>(),
            ".{0,40}",
            0i64..4_000_000_000_000_000,
            payload.clone(),
            "(a=[a-z]{0,9})?",
            "(v=[a-z]{1,9})?",
        )
            .prop_map(|(topic, key, id, event_type, time, payload, baggage, state)| OutboxMessage::Event {
                topic,
                key: key.into(),
                id: Uuid::from_bytes(id),
                event_type: event_type.into(),
                source: "/plumbline/test".into(),
                time: Timestamp::from_unix_micros(time).unwrap(),
                trace: None,
                trace_state: TraceState::parse([state.as_bytes()]),
                baggage: Baggage::parse([baggage.as_bytes()]),
                payload: payload.into(),
            });
        let letter = (topic, ".{0,40}", headers, payload).prop_map(|(topic, key, headers, payload)| {
            OutboxMessage::DeadLetter { topic, key: key.into(), headers, payload: payload.into() }
        });
        prop_oneof![event, letter]
    }

    proptest! {
        #[test]
        fn encoded_messages_are_decoded_unchanged(messages in prop::collection::vec(any_message(), 0..20)) {
            let mut frame = Frame::default();
            messages.iter().for_each(|message| frame.push(message));
            prop_assert_eq!(frame.len() as usize, messages.len());
            let bytes = frame.into_bytes();
            prop_assert_eq!(Frame::decode(&bytes).unwrap(), messages);
        }

        #[test]
        fn a_truncated_frame_is_rejected(message in any_message(), cut in 1usize..40) {
            let mut frame = Frame::default();
            frame.push(&message);
            let bytes = frame.into_bytes();
            let cut = cut.min(bytes.len() - 2);
            prop_assert!(Frame::decode(&bytes[..bytes.len() - cut]).is_err());
        }

        #[test]
        fn decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = Frame::decode(&bytes);
        }
    }
}
