//! The options that every command takes.

use std::path::PathBuf;

use clap::Args;
use ozone_config::{ConfigError, Configuration, Sources};

/// Options for all commands.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "For all commands")]
pub struct GlobalArgs {
    /// Directory with ozone-site.xml (default: $OZONE_CONF_DIR)
    #[arg(long, global = true, value_name = "DIR")]
    pub config: Option<PathBuf>,
    /// Additional configuration file, which overrides ozone-site.xml
    #[arg(long, global = true, value_name = "FILE")]
    pub conf: Option<PathBuf>,
    /// Override a configuration key
    #[arg(short = 'D', long = "set", global = true, value_name = "KEY=VALUE", value_parser = key_value)]
    pub set: Vec<String>,
    /// Log level of a daemon: INFO, or by target: om=debug,info (default: $OZONE_LOG, $RUST_LOG)
    #[arg(long = "loglevel", global = true, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Write a daemon's log as JSON, one object per line (default: $OZONE_LOG_FORMAT)
    #[arg(long = "log-json", global = true)]
    pub log_json: bool,
    /// Print more details, and the causes of an error
    #[arg(long, global = true)]
    pub verbose: bool,
}

impl GlobalArgs {
    /// The settings of this call.
    ///
    /// # Errors
    /// A file cannot be read, or is no configuration.
    pub fn configuration(&self) -> Result<Configuration, ConfigError> {
        Configuration::load(&Sources {
            directory: self.config.clone(),
            files: self.conf.iter().cloned().collect(),
            overrides: self.set.clone(),
        })
    }
}

/// What `-D` takes.
fn key_value(text: &str) -> Result<String, String> {
    if text.contains('=') { Ok(text.to_owned()) } else { Err("expected KEY=VALUE".to_owned()) }
}
