//! Event notifications.

pub(crate) mod configuration;
pub(crate) mod events;
mod sequencer;
mod target;
pub(crate) mod webhooks;
