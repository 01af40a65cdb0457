//! Names from earlier releases, kept so that programs that use them still compile.

use crate::{ConfigError, Configuration, Daemon};

impl Configuration {
    /// The earlier name of [`Self::reject_unsupported_security`].
    ///
    /// # Errors
    /// See [`Self::reject_unsupported_security`].
    pub fn refuse_unguarded(&self, daemon: Daemon) -> Result<(), ConfigError> {
        self.reject_unsupported_security(daemon)
    }

    /// The earlier name of [`Self::reject_unsupported_gateway_security`].
    ///
    /// # Errors
    /// See [`Self::reject_unsupported_security`].
    pub fn refuse_unguarded_gateway(&self) -> Result<(), ConfigError> {
        self.reject_unsupported_gateway_security()
    }
}
