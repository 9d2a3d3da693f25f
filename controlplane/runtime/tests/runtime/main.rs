//! Informers and controllers against an API that answers as told.

#[path = "../../../../apiserver/client/tests/fake/mod.rs"]
mod fake;

mod controllers;
mod gather;
mod panics;
mod start;
