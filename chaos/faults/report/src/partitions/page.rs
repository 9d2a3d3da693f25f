//! Draws availability and staleness over time.

use std::collections::BTreeSet;

use keelstone_consistency::report::{
    document,
    scale::{TOP, Time, drawing, legend, mark},
    section,
};

use super::{Probe, Run, summary};

const LANE: f64 = 9.0;
const HEIGHT: f64 = 100.0;

pub fn page(runs: &[Run]) -> String {
    let all = || runs.iter().flat_map(|run| &run.samples);
    // All systems have the same scales.
    let time = Time { from_us: 0, to_us: all().map(|(sample, _)| sample.end_us).max().unwrap_or(0) + 1 };
    let highest_s = all().filter_map(|(_, staleness_us)| *staleness_us).max().unwrap_or(0) / 1_000_000 + 1;
    let (title, summary) = ("Three masters under partitions", summary(runs));
    let mut body = format!("<h1>{title}</h1>{}", summary.to_html());
    for run in runs {
        body += &section(&format!("{}: availability", run.system), &availability(run, time));
    }
    for run in runs {
        body += &section(&format!("{}: staleness at each master", run.system), &staleness(run, time, highest_s));
    }
    document(title, &body)
}

fn masters(run: &Run) -> BTreeSet<&str> {
    run.samples.iter().map(|(sample, _)| sample.master.as_str()).collect()
}

/// A lane for each kind of request at each master. A sample's colour lasts until the next sample.
fn availability(run: &Run, time: Time) -> String {
    let (mut body, mut y) = (String::new(), TOP);
    for probe in Probe::REQUESTS {
        y += 1.6 * LANE;
        body += &format!("<text x=\"0\" y=\"{}\">{}</text>", y - 3.0, probe.name());
        for master in masters(run) {
            body += &mark(y + LANE / 2.0, master);
            let samples: Vec<_> = run.of(probe).map(|(sample, _)| sample).filter(|s| s.master == master).collect();
            let mut end = time.x(samples.last().map_or(0, |last| last.end_us));
            for alike in samples.chunk_by(|a, b| a.revision.is_some() == b.revision.is_some()).rev() {
                let (x, class) = (time.x(alike[0].start_us), if alike[0].revision.is_some() { "ok" } else { "bad" });
                let (width, height) = (std::mem::replace(&mut end, x) - x, LANE - 1.0);
                body += &format!(r#"<rect class="{class}" x="{x:.1}" y="{y}" width="{width:.1}" height="{height}"/>"#);
            }
            y += LANE;
        }
    }
    let body = time.bands(&run.faults, y) + &body + &time.axis(y);
    legend(&[("ok", "succeeds"), ("bad", "fails, or has no answer in time")]) + &drawing(y + 20.0, &body)
}

fn staleness(run: &Run, time: Time, highest_s: u64) -> String {
    let bottom = TOP + HEIGHT;
    let mut body = time.bands(&run.faults, bottom) + &mark(TOP, &format!("{highest_s} s")) + &mark(bottom, "0 s");
    for (probe, class) in [(Probe::CachedRead, "p99"), (Probe::Watch, "max"), (Probe::Read, "p50")] {
        for master in masters(run) {
            let (mut path, mut command) = (String::new(), 'M');
            for (sample, staleness_us) in run.of(probe).filter(|(sample, _)| sample.master == master) {
                if let Some(us) = staleness_us {
                    let y = bottom - HEIGHT * *us as f64 / 1e6 / highest_s as f64;
                    path += &format!("{command}{:.1} {y:.1}", time.x(sample.start_us));
                }
                command = if staleness_us.is_some() { 'L' } else { 'M' };
            }
            body += &format!("<path class=\"{class}\" d=\"{path}\"><title>{master}</title></path>");
        }
    }
    legend(&[("ok", "read"), ("failed", "cached read"), ("unknown", "watch")])
        + &drawing(bottom + 20.0, &(body + &time.axis(bottom)))
}
