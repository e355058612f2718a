//! Options that select the shop and the coordinators that a command connects to.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use clap::{Args as _, FromArgMatches as _};
use coordination::{Cluster, Config, ConfigError};
use driver::{InvalidToken, OperatorToken, TargetError, Targets};
use local::shop::Service;
use serde::{Deserialize, Serialize};

use crate::{CommandError, commands::status, control::ShopStatus};

/// Alternative to a file with the operator token.
const TOKEN_VARIABLE: &str = "PLUMBLINE_OPERATOR_TOKEN";

/// Addresses and credentials of the shop a command connects to.
#[derive(Debug, Clone, Default, clap::Args, Serialize, Deserialize)]
#[command(next_help_heading = "External shop, e.g. in containers")]
pub(crate) struct ShopOptions {
    /// Order service URL; repeatable
    #[arg(long, value_name = "URL", env = "PLUMBLINE_ORDER_URL", value_delimiter = ',')]
    order_url: Vec<String>,

    /// Inventory service URL; repeatable
    #[arg(long, value_name = "URL", env = "PLUMBLINE_INVENTORY_URL", value_delimiter = ',')]
    inventory_url: Vec<String>,

    /// URL of the trace UI
    #[arg(long, value_name = "URL", env = "PLUMBLINE_TRACES_URL")]
    traces_url: Option<String>,

    /// File with the operator token; alternative to PLUMBLINE_OPERATOR_TOKEN
    #[arg(long, value_name = "FILE", env = "PLUMBLINE_OPERATOR_TOKEN_FILE")]
    operator_token_file: Option<PathBuf>,
}

/// An invalid address or credential.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShopOptionsError {
    /// Load must not be sent to this address.
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error("can't read the operator token from {}: {source}", .file.display())]
    TokenFile { file: PathBuf, source: io::Error },
    #[error(transparent)]
    Token(#[from] InvalidToken),
}

impl ShopOptions {
    /// Returns whether the options select an external shop.
    pub(crate) fn is_external(&self) -> bool {
        !self.order_url.is_empty()
    }

    /// Returns the URL of the trace UI, if it is known.
    pub(crate) async fn traces(&self, data_dir: &Path) -> Option<String> {
        if let Some(url) = &self.traces_url {
            return Some(url.trim_end_matches('/').to_owned());
        }
        if self.is_external() {
            return None;
        }
        let address = status::shop_status(data_dir).await.ok()?.endpoints.traces?;
        Some(format!("http://{address}"))
    }

    /// Returns the URLs of the order service's instances. There is at least one.
    pub(crate) async fn order_urls(&self, data_dir: &Path) -> Result<Vec<String>, CommandError> {
        service_urls(&self.order_url, data_dir, Service::Order).await
    }

    /// Returns the order service's instances as load targets.
    pub(crate) async fn orders(&self, data_dir: &Path) -> Result<Targets, CommandError> {
        Ok(Targets::parse(self.order_urls(data_dir).await?).map_err(ShopOptionsError::from)?)
    }

    /// Returns the inventory service's instances as load targets.
    pub(crate) async fn inventory(&self, data_dir: &Path) -> Result<Targets, CommandError> {
        let urls = service_urls(&self.inventory_url, data_dir, Service::Inventory).await?;
        Ok(Targets::parse(urls).map_err(ShopOptionsError::from)?)
    }

    /// Returns the operator token, which authorizes changes of products and stock.
    pub(crate) async fn operator_token(&self, data_dir: &Path) -> Result<OperatorToken, CommandError> {
        let text = match (&self.operator_token_file, std::env::var(TOKEN_VARIABLE)) {
            (Some(file), _) => read(file)?,
            (None, Ok(token)) => token,
            (None, Err(_)) => read(&status::shop_status(data_dir).await?.endpoints.operator_token)?,
        };
        Ok(OperatorToken::new(text.trim()).map_err(ShopOptionsError::from)?)
    }
}

/// The coordinators a command connects to.
#[derive(Debug, Clone, clap::Args, Serialize, Deserialize)]
#[command(next_help_heading = "External shop, e.g. in containers")]
pub(crate) struct CoordinatorOptions {
    /// Coordinator URL; repeatable
    #[arg(long, value_name = "URL", env = "PLUMBLINE_COORDINATORS", value_delimiter = ',')]
    coordinator_url: Vec<String>,

    /// Prefix of the shop's keys in the coordination cluster
    #[arg(long, value_name = "PREFIX", env = "PLUMBLINE_COORDINATION_PREFIX", default_value = "plumbline")]
    coordination_prefix: String,
}

impl CoordinatorOptions {
    /// Returns the options of an empty command line.
    pub(crate) fn from_environment() -> Option<Self> {
        Self::from_arg_matches(&Self::augment_args(clap::Command::new("")).try_get_matches_from([""]).ok()?).ok()
    }

    /// Returns the prefix of the shop's keys, which also applies to keys in Redis.
    pub(crate) fn prefix(&self) -> &str {
        &self.coordination_prefix
    }

    /// Returns the URLs in the options, or those of the running shop.
    pub(crate) fn endpoints(&self, shop_status: Option<&ShopStatus>) -> Vec<String> {
        match &self.coordinator_url[..] {
            [] => shop_status.map(coordinator_urls).unwrap_or_default(),
            urls => urls.iter().map(|url| url.trim_end_matches('/').to_owned()).collect(),
        }
    }

    /// Returns whether the options contain URLs.
    fn has_urls(&self) -> bool {
        !self.coordinator_url.is_empty()
    }

    /// Returns a client for the cluster. It connects on first use.
    pub(crate) async fn cluster(&self, data_dir: &Path) -> Result<Cluster, CommandError> {
        let shop_status = if self.has_urls() { None } else { Some(status::shop_status(data_dir).await?) };
        let endpoints = self.endpoints(shop_status.as_ref());
        if endpoints.is_empty() {
            return Err(CoordinatorsError::None.into());
        }
        Ok(Cluster::new(Config::new(endpoints, &self.coordination_prefix)).map_err(CoordinatorsError::from)?)
    }
}

/// No usable coordinators.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CoordinatorsError {
    /// The shop in the data folder has no coordinators.
    #[error("this shop has no coordinators; pass --coordinator-url to use others")]
    None,
    /// An invalid coordinator URL.
    #[error(transparent)]
    Config(#[from] ConfigError),
}

async fn service_urls(given: &[String], data_dir: &Path, service: Service) -> Result<Vec<String>, CommandError> {
    if given.is_empty() {
        return Ok(running_urls(&status::shop_status(data_dir).await?, service));
    }
    Ok(given.iter().map(|url| url.trim_end_matches('/').to_owned()).collect())
}

fn read(file: &Path) -> Result<String, ShopOptionsError> {
    fs::read_to_string(file).map_err(|source| ShopOptionsError::TokenFile { file: file.to_owned(), source })
}

/// Returns the URLs of a running shop's coordinators.
pub(crate) fn coordinator_urls(shop_status: &ShopStatus) -> Vec<String> {
    shop_status.endpoints.coordinators.iter().map(|address| format!("http://{address}")).collect()
}

/// Returns the URLs of a service's instances in a running shop.
fn running_urls(shop_status: &ShopStatus, service: Service) -> Vec<String> {
    let found = shop_status.endpoints.services.iter().find(|(name, _)| *name == service);
    found.map(|(_, all)| all.iter().map(|address| format!("http://{address}")).collect()).unwrap_or_default()
}
