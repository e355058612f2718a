//! `./plumbline kill`, `restart` and `scale`.

use std::{path::Path, time::Instant};

use local::shop::{Part, Service};

use crate::{
    CommandError,
    control::{self, ControlRequest},
    output,
    start_options::InstanceCount,
};

/// A part of the shop.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ./plumbline kill inventory#2     one instance
  ./plumbline restart order        all instances, one after the other
  ./plumbline kill coordinator#2   the other two keep running
  ./plumbline kill kafka           it stays down until `./plumbline restart kafka`")]
pub(crate) struct PartCommand {
    /// order, inventory, recommendation or coordinator (all instances, or one as in inventory#2), postgres, replica,
    /// redis, memcached, kafka or traces
    #[arg(value_name = "PART", add = crate::completion::parts())]
    part: Part,
}

impl PartCommand {
    pub(crate) async fn kill(&self, data_dir: &Path) -> Result<(), CommandError> {
        control::send_request(data_dir, &ControlRequest::Kill { part: self.part }, drop).await?;
        output::line(format_args!("killed {0}; start it again with `./plumbline restart {0}`", self.part))?;
        Ok(())
    }

    pub(crate) async fn restart(&self, data_dir: &Path) -> Result<(), CommandError> {
        let started_at = Instant::now();
        control::send_request(data_dir, &ControlRequest::Restart { part: self.part }, drop).await?;
        output::line(format_args!("{} ready in {}", self.part, output::format_duration(started_at.elapsed())))?;
        Ok(())
    }
}

/// Change the number of instances of a service
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Instances with the highest numbers are drained and stopped. Not saved: the next `up` uses its own --instances.

Examples:
  ./plumbline scale inventory=3
  ./plumbline scale order=2 inventory=1"
)]
pub(crate) struct ScaleCommand {
    /// Service and its new number of instances
    #[arg(value_name = "SERVICE=N", required = true)]
    instances: Vec<InstanceCount>,
}

impl ScaleCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        for &InstanceCount(service, count) in &self.instances {
            let started_at = Instant::now();
            scale(data_dir, service, count).await?;
            let plural = if count == 1 { "" } else { "s" };
            let took = output::format_duration(started_at.elapsed());
            output::line(format_args!("{service}: {count} instance{plural}, ready in {took}"))?;
        }
        Ok(())
    }
}

/// Changes the number of instances in the shop in this data folder, and waits until they are ready.
pub(crate) async fn scale(data_dir: &Path, service: Service, count: u16) -> Result<(), CommandError> {
    control::send_request(data_dir, &ControlRequest::Scale { service, count }, drop).await?;
    Ok(())
}
