//! A client: makes one random call at a time, and records it.

use std::cell::RefCell;

use http::Method;
use keelstone_consistency::{
    Call, Operation, RegisterClient,
    config_maps::{Sent, compare_and_set, object, outcome, read_path},
};
use rand::{Rng, SeedableRng, rngs::SmallRng};

use crate::{
    api::Connection,
    arguments::{ExperimentArguments, Reads},
    constants::{CALL_INTERVAL, KEYS},
    record::Record,
};

pub struct Client<'a> {
    pub number: u32,
    pub connection: Connection<'a>,
    /// The path of the ConfigMaps.
    pub collection: &'a str,
    pub arguments: &'a ExperimentArguments,
}

fn keys(generation: usize) -> impl Iterator<Item = String> {
    (0..KEYS).map(move |slot| format!("r{generation}-{slot}"))
}

impl Client<'_> {
    /// A call that has begun is always recorded: the checker could not explain the value of a write that is missing.
    pub async fn run(mut self, record: &Record) {
        let seed = self.arguments.seed.rotate_left(u32::BITS) ^ u64::from(self.number + 1);
        let random = RefCell::new(SmallRng::seed_from_u64(seed));
        let mut generation = 0;
        let mut calls = RegisterClient::new(self.number, keys(generation));
        while !record.is_over() {
            if generation != record.generation() {
                generation = record.generation();
                calls.move_to(keys(generation));
            }
            let call = match calls.next_call(|bound| random.borrow_mut().random_range(0..bound)) {
                // The registers of the textbooks have no deletion.
                Call::Delete { key } => Call::Read { key },
                call => call,
            };
            let start_us = record.now_us();
            let outcome = outcome(&call, self.send(&call).await);
            let end_us = record.now_us();
            calls.learn(&call, &outcome);
            record
                .add(&self.connection.master.name, Operation { client: self.number, start_us, end_us, call, outcome });
            tokio::time::sleep(CALL_INTERVAL).await;
        }
    }

    async fn send(&mut self, call: &Call) -> Sent {
        let collection = self.collection;
        match call {
            Call::Read { key } => {
                let path = read_path(collection, key, self.arguments.reads == Reads::Cached);
                self.connection.send(Method::GET, &path, None).await
            }
            // An apply also creates the object.
            Call::Write { key, value } => {
                let path = format!("{collection}/{key}?fieldManager=experiment&force=true");
                self.connection.send(Method::PATCH, &path, Some(&object(key, value))).await
            }
            Call::CompareAndSet { key, expected, value } => {
                let (method, path, body) = compare_and_set(collection, key, *expected, value);
                self.connection.send(method, &path, Some(&body)).await
            }
            Call::Delete { key } => self.connection.send(Method::DELETE, &format!("{collection}/{key}"), None).await,
        }
    }
}
