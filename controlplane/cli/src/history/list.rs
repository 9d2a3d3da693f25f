//! `keelstone history`.

use std::io::{ErrorKind, IsTerminal};

use clap::{Args, ValueEnum};
use keelstone_history::{Action, Change};
use keelstone_undo::{ChangeQuery, show};

use super::{Common, Session, kind_and_name, view};
use crate::failure::Failure;

/// Without a named object, the whole history would be a very long list.
const SINCE_DEFAULT: &str = "1h";

#[derive(Args)]
pub struct HistoryArguments {
    /// An object as KIND/NAME, such as deployment/web, or a KIND for all its objects [default: all kinds].
    #[arg(num_args = 0..=2)]
    object: Vec<String>,
    /// Lists the changes in all namespaces, and those of cluster-scoped objects.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,
    /// Lists only the changes after this time or revision [default: all for one object, otherwise 1h].
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Also lists changes of the status, and Events and Leases.
    #[arg(long)]
    status: bool,
    /// Prints each change as a line of JSON, with the object before and after it.
    #[arg(short, long, value_name = "FORMAT")]
    output: Option<Output>,
    /// Runs COMMAND against a read-only view of the cluster at this time: 10m (ago), 14:05, "2026-01-31 14:05",
    /// 2026-01-31T13:05:00Z or a revision.
    #[arg(long, value_name = "TIME", requires = "command")]
    #[arg(conflicts_with_all = ["object", "all_namespaces", "since", "status", "output", "show_secrets"])]
    at: Option<String>,
    /// A client that reads $KUBECONFIG, such as kubectl, helm or k9s.
    #[arg(last = true, requires = "at")]
    command: Vec<String>,
    #[command(flatten)]
    common: Common,
}

#[derive(Clone, Copy, ValueEnum)]
enum Output {
    Json,
}

/// Returns the exit code.
pub async fn run(arguments: HistoryArguments) -> Result<u8, Failure> {
    let session = arguments.common.connect().await?;
    if let Some(time) = &arguments.at {
        return view::run(&session, time, &arguments.command).await;
    }
    let query = query(&arguments, &session).await?;
    let reach = session.cluster.reach(&query.namespace, None).await?;
    let mut listing = Listing { arguments: &arguments, session: &session, query: &query, count: 0, undo: None };
    let (mut below, shows_progress) = (None, std::io::stderr().is_terminal());
    loop {
        let page = session.cluster.changes(&query, below).await?;
        if shows_progress {
            eprint!("\r\x1b[K");
        }
        for mut change in page.items {
            if arguments.common.show_secrets {
                session.cluster.unmask(&mut change).await?;
            }
            match listing.add(&change) {
                // As under `| head`.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(0),
                printed => printed?,
            }
        }
        if let Some((first, last)) = page.gap {
            eprintln!("This master's backup lacks revisions {first} to {last}; another master may have them.");
        }
        let Some(next) = page.next else { break };
        if shows_progress {
            eprint!("Reading the changes before {}", show::time(&next, &session.zone));
        }
        below = Some(next.revision);
    }
    if listing.count == 0 {
        eprintln!("No changes{}.", if query.since.is_empty() { "" } else { " in that time" });
    }
    eprintln!("The history reaches back to {}.", show::moment(&reach.oldest, &session.zone));
    listing.undo.into_iter().for_each(|advice| eprintln!("{}", show::plain(&advice)));
    Ok(0)
}

async fn query(arguments: &HistoryArguments, session: &Session) -> Result<ChangeQuery, Failure> {
    let (mut query, (kind, name)) = (ChangeQuery::default(), kind_and_name(&arguments.object));
    let mut is_namespaced = true;
    if !kind.is_empty() {
        let known;
        (query.resource, known) = session.cluster.resource(&kind).await?;
        is_namespaced = known.unwrap_or(true);
    }
    if query.resource.to_string() == "namespaces" {
        query.namespace.clone_from(&name);
    } else if is_namespaced && !arguments.all_namespaces {
        query.namespace.clone_from(&session.namespace);
    }
    let since = arguments.since.as_deref().or(name.is_empty().then_some(SINCE_DEFAULT));
    query.since = since.map(|since| session.time(since)).transpose()?.unwrap_or_default();
    (query.name, query.has_status) = (name, arguments.status);
    Ok(query)
}

struct Listing<'a> {
    arguments: &'a HistoryArguments,
    session: &'a Session,
    query: &'a ChangeQuery,
    count: usize,
    /// How to undo the named object's last change, or else the last deletion of a namespace.
    undo: Option<String>,
}

impl Listing<'_> {
    fn add(&mut self, change: &Change) -> std::io::Result<()> {
        let (zone, is_one_object) = (&self.session.zone, !self.query.name.is_empty());
        let is_undoable = is_one_object || change.resource == "namespaces" && change.action == Action::Deleting;
        if let Some(revision) = show::revision_before(change).filter(|_| is_undoable && self.undo.is_none()) {
            let command = self.session.undo_command(
                &keelstone_status::shell_word(&show::name(change)),
                &change.namespace,
                revision,
            );
            self.undo = Some(format!("To undo revision {}: {command}", change.at.revision));
        }
        self.count += 1;
        if self.arguments.output.is_some() {
            return print(&format!("{}\n", serde_json::to_string(change)?));
        }
        if is_one_object {
            return print(&format!("{}\n", show::version(change, self.query.has_status, zone)));
        }
        let row = show::row(change, self.query.namespace.is_empty(), zone);
        let (time_width, revision_width) = (row[0].len(), row[1].len().max(show::TABLE_HEAD[1].len()));
        let line = |[time, revision, action, object]: [&str; 4]| {
            print(&format!("{time:time_width$}   {revision:revision_width$}   {action:10}   {object}\n"))
        };
        if self.count == 1 {
            line(show::TABLE_HEAD)?;
        }
        line(row.each_ref().map(String::as_str))
    }
}

/// Prints text that may come from the cluster. Fails at a closed pipe, so that the list stops.
fn print(text: &str) -> std::io::Result<()> {
    std::io::Write::write_all(&mut std::io::stdout(), show::plain(text).as_bytes())
}
