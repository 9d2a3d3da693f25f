use std::{fs::File, io::BufWriter, sync::Arc};

use keelstone_checkers::Violation;
use keelstone_env::bug;
use keelstone_world::{Determinism, EventHash};
use tracing_subscriber::{Layer, filter::Targets, layer::SubscriberExt};

use crate::{
    Options, Plan, Plant, Report, Scenario,
    leaders::{self, Leaders},
    lifecycle, model, operator,
    points::Points,
    scratch::Scratch,
    simulation::Shared,
    stack, store,
    subscriber::{EventsAlone, hashed},
    trace::Trace,
};

/// How a run ended.
#[derive(Debug)]
pub struct Ended {
    pub report: Report,
    pub violation: Option<Violation>,
}

/// Runs `plan`; its traces go where `options` say. Call it once in a process, on a thread of its own: what
/// threads and processes hold in statics decides the run too.
///
/// # Errors
/// If the dump or the working folder cannot be created.
pub fn run(options: &Options, plan: Plan) -> std::io::Result<Ended> {
    let hash = match &options.dump {
        #[allow(clippy::disallowed_methods, reason = "the dump lies outside of the simulated world")]
        Some(path) => EventHash::dumping(BufWriter::new(File::create(path)?)),
        None => EventHash::default(),
    };
    // The run has a working folder of its own.
    let trace_path = options.trace.as_ref().map(std::path::absolute).transpose()?;
    let history_folder = options.history.as_ref().map(std::path::absolute).transpose()?;
    let plan = Arc::new(plan);
    let _scratch = Scratch::enter()?;
    let _determinism = Determinism::start(plan.seed);
    let trace = options.trace.as_ref().map(|_| Trace::default());
    let shared = Shared::new(hash.clone(), trace.clone());
    let (knobs, informers_lag) = (&plan.knobs, plan.knobs.stale_caches > 0);
    let points = Points::new(plan.seed, knobs.points_percent, knobs.overtake_percent, informers_lag, shared.clone());
    let _points = points.install();
    let bugs = [
        plan.plant.and_then(Plant::bug).map(bug::plant),
        knobs.lifecycle.and_then(|lifecycle| lifecycle.bug).map(bug::LifecycleBug::plant),
        knobs.timing_bug.map(bug::TimingBug::plant),
    ];
    let leaders = Leaders::default();
    let _tracing = match &trace {
        None => {
            let events = EventsAlone { hash: hash.clone(), leaders: leaders.clone(), hashed: hashed() };
            tracing::subscriber::set_default(events)
        }
        Some(trace) => {
            let leading = Targets::new()
                .with_target(leaders::TARGET, tracing::Level::INFO)
                .with_target(leaders::WRITES, tracing::Level::TRACE)
                .with_target(leaders::FENCED_WRITES, tracing::Level::TRACE);
            let layers = tracing_subscriber::registry()
                .with(hash.clone().with_filter(hashed()))
                .with(trace.clone().with_filter(traced()))
                .with(leaders.clone().with_filter(leading));
            tracing::subscriber::set_default(layers)
        }
    };
    let mut report = Report::default();
    let (ended, events) = keelstone_raft::model::trace::record(|| match plan.scenario {
        _ if knobs.lifecycle.is_some() => lifecycle::run(&plan, &shared, &mut report),
        Scenario::Store => store::run(&plan, &shared, &mut report),
        Scenario::Operator => operator::run(&plan, &shared, &mut report),
        Scenario::Stack | Scenario::Mixed => stack::run(&plan, &shared, &leaders, &mut report),
    });
    // The model calls the product's functions, and must find them without the bug.
    drop(bugs);
    report.seen = shared.seen();
    let ended = model::validate(ended, &events, shared.take_lease_steps(), &mut report);
    // The effort of a life cycle is its steps, which all have to end.
    let ended = if plan.is_case || knobs.lifecycle.is_some() {
        ended
    } else {
        ended.and_then(|()| report.check_effort_of(plan.operations_min, knobs.hardware.is_slow()))
    };
    let (points, sights) = points.counts();
    report.points = points;
    report.sights = sights;
    (report.hash, report.events) = hash.value();
    if let (Some(trace), Some(path)) = (trace, &trace_path) {
        let story = ended.as_ref().err().map(|violation| format!(": {}", violation.invariant)).unwrap_or_default();
        trace.write(path, &format!("Keelstone, {} seed {}{story}", plan.subject().scenario(plan.seed), plan.seed))?;
    }
    if let Some(folder) = history_folder {
        keelstone_checkers::export::write(&report.history, &folder)?;
    }
    Ok(Ended { report, violation: ended.err() })
}

/// The log events that go into a trace.
fn traced() -> Targets {
    Targets::new()
        .with_target("keelstone", tracing::Level::INFO)
        .with_target("turmoil", tracing::Level::INFO)
        .with_target("openraft", tracing::Level::WARN)
}
