//! Streamed ranges beside plain ones, on both sides: for every limit and several sizes of chunks the answers are equal.

use keelstone_etcd_api::pb;

use super::target::Target;
use crate::{
    common::{
        Cluster,
        etcd::{self, Etcd},
        put,
    },
    requests::{Call, Numbers, all},
};

const KEYS: i64 = 60;

/// Bytes that a request may have, which is also the size of a chunk.
const CHUNK_BYTES: [usize; 3] = [4 << 10, 48 << 10, 1536 << 10];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_limit_is_streamed_as_it_is_read() {
    for chunk_bytes in CHUNK_BYTES {
        let Some(binary) = etcd::newest("etcd") else { return };
        let flags = ["--max-request-bytes", &chunk_bytes.to_string()];
        let real = Etcd::start_with(binary, 1, &flags).await.unwrap();
        let ours = Cluster::start_with(1, |config| config.request_bytes_max = chunk_bytes).await;
        let (mut theirs, mut own) = (Target::new(&real.endpoints[0]), Target::new(&ours.endpoints()[0]));
        let mut numbers = Numbers::new(chunk_bytes as u64);
        for key in 0..KEYS {
            // Some are nearly a chunk for themselves.
            let bytes = numbers.below(chunk_bytes as u64 / 2) >> (numbers.below(3) * 4);
            let call = Call::Put(put(&format!("k{key:02}"), &"v".repeat(bytes as usize)));
            tokio::join!(theirs.run(&call), own.run(&call));
        }
        for limit in 0..=KEYS + 1 {
            let request = pb::RangeRequest { limit, ..all() };
            let expected = theirs.run(&Call::Range(request.clone())).await;
            for (is_ours, call) in [
                (false, Call::RangeStream(request.clone())),
                (true, Call::Range(request.clone())),
                (true, Call::RangeStream(request)),
            ] {
                let found = if is_ours { own.run(&call).await } else { theirs.run(&call).await };
                let shown = |text: &str| text.chars().take(300).collect::<String>();
                assert!(found == expected, "{call:?}\n  {}\n  not {}", shown(&found), shown(&expected));
            }
        }
        ours.stop_all().await;
    }
}
