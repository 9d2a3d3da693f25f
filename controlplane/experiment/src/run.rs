//! One experiment from its checks to its verdict.

use std::{future::Future, sync::Arc};

use futures::future::join_all;
use http::Method;
use keelstone_consistency::config_maps::Sent;
use keelstone_env::Env;
use keelstone_local::fault::RunningCluster;
use serde_json::{Value, json};

use crate::{
    api::Master,
    arguments::ExperimentArguments,
    client::Client,
    constants::PROGRESS_INTERVAL,
    faults::{Faults, check_served},
    record::Record,
    results::Results,
};

const NAMESPACES: &str = "/api/v1/namespaces";

/// Runs the experiment, writes its files and prints the verdict. Returns 0 if the history is linearizable, 1 if it is
/// not, and 2 if it proves nothing. `stop` heals the current fault and ends the recording early.
///
/// # Errors
/// The experiment cannot start, or its files cannot be written.
pub async fn run(env: &Env, arguments: &ExperimentArguments, stop: impl Future<Output = ()>) -> Result<u8, String> {
    let cluster = Arc::new(RunningCluster::open(&arguments.dir).map_err(|error| error.to_string())?);
    check(&cluster, arguments)?;
    let tls = cluster.admin(env).map_err(|error| error.to_string())?;
    let master = |(name, address)| Master { env: env.clone(), tls: tls.clone(), name, address };
    let masters: Vec<Master> = cluster.masters().into_iter().map(master).collect();
    // A master that `keelstone fault` has cut off is worth an experiment too, but then no further fault would get its turn.
    for master in masters.iter().filter(|_| !arguments.faults.is_empty()) {
        check_served(master).await?;
    }
    let unwritable = |error| format!("{}: {error}; choose another --output", arguments.output.display());
    env.disk().create_dir_all(&arguments.output).map_err(unwritable)?;

    // Registers start empty, so each experiment has its own namespace.
    let name = format!("experiment-{:08x}", env.random().below(1 << u32::BITS));
    let (namespace, body) = (format!("{NAMESPACES}/{name}"), json!({"metadata": {"name": name}}));
    let created = send_to_any(&masters, Method::POST, NAMESPACES, Some(&body)).await;
    created.map_err(|why| format!("cannot create a namespace ({why}); see `keelstone status`"))?;

    let record = Record::new(env);
    record.progress(&format!("{} clients use ConfigMaps in the namespace {name}", arguments.clients));
    let faults = Faults { env, cluster: &cluster, masters: &masters, arguments };
    let failure = record_history(&faults, &format!("{namespace}/configmaps"), &record, stop).await.err();
    if let Err(why) = send_to_any(&masters, Method::DELETE, &namespace, None).await {
        record.remark(&format!("cannot delete the namespace {name} ({why}); use `kubectl delete namespace`"));
    }

    record.progress(&format!("checking {} operations", record.count()));
    let results = Results::of(record, failure);
    results.write(env, arguments, masters.len()).map_err(unwritable)?;
    anstream::println!("\n{}", results.summary(arguments));
    Ok(results.exit_code())
}

/// Checks that the cluster can do what the flags ask for.
fn check(cluster: &RunningCluster, arguments: &ExperimentArguments) -> Result<(), String> {
    let names: Vec<String> = cluster.masters().into_iter().map(|(name, _)| name).collect();
    let too_many = || format!("--targets {}: the cluster has only {}", arguments.targets, names.join(", "));
    let targets = names.get(..usize::from(arguments.targets)).ok_or_else(too_many)?;
    for kind in &arguments.faults {
        cluster.check(*kind, targets).map_err(|why| {
            format!("--faults {kind}: {why}. The faults kill, pause and slow-disk work on every cluster")
        })?;
    }
    match arguments.user.as_ref().filter(|user| !cluster.perturbs(user)) {
        Some(user) => Err(format!(
            "--as {user}: no master has API faults for this user; run `keelstone down`, then `keelstone up \
             --perturbation FILE` with a plan that names it (docs/guides/faults.md)"
        )),
        None => Ok(()),
    }
}

async fn send_to_any(masters: &[Master], method: Method, path: &str, body: Option<&Value>) -> Result<(), String> {
    let mut failure = String::new();
    for master in masters {
        match master.connection(None).send(method.clone(), path, body).await {
            // An earlier attempt has succeeded after all.
            Sent::Answer { code: 200..=299 | 409, .. } => return Ok(()),
            sent => failure = sent.success().err().unwrap_or_default(),
        }
    }
    Err(failure)
}

async fn record_history(
    faults: &Faults<'_>,
    collection: &str,
    record: &Record,
    stop: impl Future<Output = ()>,
) -> Result<(), String> {
    let arguments = faults.arguments;
    let clients = (0..arguments.clients).zip(faults.masters.iter().cycle()).map(|(number, master)| {
        Client { number, connection: master.connection(arguments.user.as_deref()), collection, arguments }.run(record)
    });
    let injecting = async {
        let ended = faults.run(record).await;
        record.end();
        ended
    };
    let stopping = record.unless_over(async {
        stop.await;
        record.remark("the experiment was interrupted");
        record.end();
    });
    let counting = record.unless_over(async {
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            record.progress(&format!("{} operations", record.count()));
        }
    });
    tokio::join!(injecting, join_all(clients), stopping, counting).0
}
