//! The client against a server of its own that answers as told.

#[path = "../fake/mod.rs"]
mod fake;

mod api;
mod fenced;
mod leader;
mod odd;
mod restores;
mod tcp;
