//! Evaluates the policies of Apache Ranger's Ozone service, with the verdicts of Ranger 2.8.0.
//!
//! ```text
//!  Ranger Admin's JSON ─► document ─► Policies, Roles, Tags ─► Engine
//!
//!  Request ─► superuser? ─► its zone ─► the policies of its tags ─► the zone's policies ─► Decision
//! ```
//! A condition, matcher or group that cannot be evaluated is neither true nor false (`truth.rs`): it grants nothing, and lifts no deny.
//! [`Engine::unsupported`] names each of them. Start reading at `engine.rs`.

mod audit;
mod condition;
mod definition;
mod document;
mod engine;
mod index;
mod order;
mod pattern;
mod policies;
mod policy;
mod principals;
mod request;
mod resource;
mod schedule;
mod tags;
#[cfg(test)]
mod tests;
mod truth;
mod zones;

pub use document::ParseError;
pub use engine::{Decision, Engine, Ground, PolicyRef};
pub use policies::{Policies, Unsupported};
pub use principals::{Principals, Roles};
pub use request::{Access, Request, Resource};
pub use tags::Tags;
