//! Event notifications.

pub(crate) mod configuration;
pub(crate) mod events;
pub(crate) mod webhooks;
