//! History and undo on a real store, backup, API server and controllers in this process.

mod generated;
mod history;
mod objects;
mod rights;
mod volumes;
mod world;
