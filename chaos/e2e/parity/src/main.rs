//! The command line. It exits with 1 if the servers differ, and with 2 if it cannot compare them.
#![allow(clippy::disallowed_methods)] // a leaf: it writes files

use std::{collections::BTreeMap, fs, io, path::PathBuf, process::ExitCode};

use clap::Parser;
use futures::{stream, StreamExt, TryStreamExt};
use keelstone_chaos_bed::{interrupt::until_interrupted, isolation, Failure, Outcome};
use keelstone_e2e::kube_apiserver::Disposable;
use keelstone_env::Env;
use keelstone_parity::{
    compare::{Finding, Pair, Verdict},
    generate,
    server::Remote,
    shrink::shrink,
    webhook::Webhook,
};

/// Every port is free in the new network.
const OUR_PORTS: [u16; 3] = [6443, 2379, 2380];
const THEIR_PORTS: [u16; 3] = [7443, 3379, 3380];
/// Nothing deletes the objects of a program, so the servers start anew after this many.
const PROGRAMS_PER_START_MAX: u64 = 2_000;
const PROGRESS_EVERY: u64 = 100;

/// Sends generated programs to Keelstone and to kube-apiserver, in a network with only loopback, and compares them
#[derive(Parser)]
#[command(name = "keelstone-parity", version)]
struct Arguments {
    #[arg(long, value_name = "PROGRAM")]
    keelstone: PathBuf,
    #[arg(long, value_name = "PROGRAM")]
    kube_apiserver: PathBuf,
    #[arg(long, value_name = "PROGRAM")]
    etcd: PathBuf,
    /// The seeds, as FIRST..LAST or one number
    #[arg(long, value_parser = seeds)]
    seeds: (u64, u64),
    /// The directory for a script of each difference
    #[arg(long, value_name = "DIRECTORY")]
    out: PathBuf,
    /// The number of differences to shrink; the others are written as they were found
    #[arg(long, default_value_t = 10)]
    shrink: usize,
    /// The number of programs that run concurrently
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
}

fn seeds(text: &str) -> Result<(u64, u64), String> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let read = first.parse().ok().zip(last.parse().ok());
    read.filter(|(first, last)| first <= last).ok_or_else(|| "expected FIRST..LAST, such as 1..500".into())
}

#[derive(Default)]
struct Tally {
    programs: u64,
    /// The status codes of the programs without a difference. Few successes would mean that they test little.
    codes: BTreeMap<u16, u64>,
    intended: BTreeMap<&'static str, u64>,
    /// The seeds, by signature.
    different: BTreeMap<String, Vec<u64>>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let outcome = isolation::leave_network().and_then(|()| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(until_interrupted(run(&arguments)))
    });
    outcome.map_or_else(
        |failure| {
            eprintln!("keelstone-parity: {}", failure.text());
            ExitCode::from(failure.exit_code())
        },
        |()| ExitCode::SUCCESS,
    )
}

async fn run(arguments: &Arguments) -> Outcome<()> {
    fs::create_dir_all(&arguments.out)?;
    let (env, mut tally, (first, last)) = (Env::os(), Tally::default(), arguments.seeds);
    let webhook = Webhook::start(&env).await?;
    for start in (first..=last).step_by(PROGRAMS_PER_START_MAX as usize) {
        println!("starting both servers");
        let (ours, theirs) = tokio::try_join!(
            Disposable::start_keelstone(&arguments.keelstone, &arguments.etcd, OUR_PORTS),
            Disposable::start(&arguments.kube_apiserver, &arguments.etcd, THEIR_PORTS, &[]),
        )?;
        let remotes = [(&ours, OUR_PORTS[0]), (&theirs, THEIR_PORTS[0])];
        let [ours, theirs] = remotes.map(|(server, port)| Remote::new(env.clone(), port, server.token()));
        let seeds = start..=last.min(start.saturating_add(PROGRAMS_PER_START_MAX - 1));
        batch(arguments, &Pair::new(&ours, &theirs, &webhook), seeds, &mut tally).await?;
    }
    report(arguments, &tally)
}

async fn batch(
    arguments: &Arguments,
    pair: &Pair<'_>,
    seeds: impl Iterator<Item = u64>,
    tally: &mut Tally,
) -> io::Result<()> {
    let name = |seed: u64| format!("seed-{seed}");
    let check = |seed| async move {
        let verdict = pair.check(&generate::program(seed), &name(seed)).await;
        verdict.map(|verdict| (seed, verdict)).map_err(|error| io::Error::other(format!("seed {seed}: {error}")))
    };
    let mut verdicts = stream::iter(seeds).map(check).buffer_unordered(arguments.jobs.into());
    let mut to_shrink = Vec::new();
    while let Some((seed, verdict)) = verdicts.try_next().await? {
        match verdict {
            Verdict::Same(codes) => codes.into_iter().for_each(|code| *tally.codes.entry(code).or_default() += 1),
            Verdict::Intended(sentence) => *tally.intended.entry(sentence).or_default() += 1,
            Verdict::Different(found) => {
                write(arguments, seed, &found)?;
                let seeds = tally.different.entry(found.signature()).or_default();
                seeds.push(seed);
                if seeds.len() == 1 && tally.different.len() <= arguments.shrink {
                    to_shrink.push((seed, found));
                }
            }
            _ => {}
        }
        tally.programs += 1;
        if tally.programs.is_multiple_of(PROGRESS_EVERY) {
            println!("{} programs, {} differ", tally.programs, tally.different.values().flatten().count());
        }
    }
    let shrink = |(seed, found)| async move {
        println!("shrinking seed {seed}");
        write(arguments, seed, &shrink(pair, found, &name(seed)).await?)
    };
    stream::iter(to_shrink).map(Ok).try_for_each_concurrent(usize::from(arguments.jobs), shrink).await
}

/// Writes the script, and next to it how Keelstone's last response differs.
fn write(arguments: &Arguments, seed: u64, found: &Finding) -> io::Result<()> {
    let path = arguments.out.join(format!("seed-{seed}"));
    let differences: String = found.differences.iter().map(|difference| format!("{difference}\n")).collect();
    fs::write(path.with_extension("http"), found.script.to_string())?;
    fs::write(path.with_extension("txt"), format!("{}\n{differences}", found.signature()))
}

fn report(arguments: &Arguments, tally: &Tally) -> Outcome<()> {
    let codes: Vec<String> = tally.codes.iter().map(|(code, count)| format!("{count} x {code}")).collect();
    println!("equal responses: {}", codes.join(", "));
    tally.intended.iter().for_each(|(sentence, count)| println!("{count} ended at an intended difference: {sentence}"));
    tally.different.iter().for_each(|(signature, seeds)| println!("{signature}: seeds {seeds:?}"));
    match tally.different.values().flatten().count() {
        0 => {
            println!("{} programs show no unlisted difference", tally.programs);
            Ok(())
        }
        count => {
            let out = arguments.out.display();
            Err(Failure::broken(format!("{count} of {} programs differ; see the scripts in {out}", tally.programs)))
        }
    }
}
