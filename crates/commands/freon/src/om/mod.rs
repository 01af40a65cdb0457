//! Loads on the Ozone Manager alone.

pub mod clients;
pub mod echo;
pub mod ommg;
pub mod read_write;
mod requests;
pub mod simple;
