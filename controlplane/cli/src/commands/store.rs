use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::{Arg, Args, Command, Parser, Subcommand};
use keelstone_engine::Engine;
use keelstone_engine_rocks::{RocksEngine, RocksOptions};
use keelstone_env::Env;
use keelstone_env::private;
use keelstone_store_server::{
    InitialMember, StateFolder, StoreConfig,
    flags::table::{Flag, GROUPS, Kind},
};

use super::store_tools::{self, StoreTool};
use crate::failure::Failure;

#[derive(Args)]
pub struct StoreArguments {
    /// etcd's flags; `keelstone store --help` lists them, `keelstone store help` the tools.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub arguments: Vec<String>,
}

/// Tools for the store's snapshots, backups and members. Without a subcommand, `keelstone store` runs a member with
/// etcd's flags.
#[derive(Parser)]
#[command(name = "keelstone store", bin_name = "keelstone store")]
struct ToolArguments {
    #[command(subcommand)]
    tool: StoreTool,
}

impl StoreArguments {
    /// A member has flags alone; what is no flag names a tool.
    pub fn names_a_tool(&self) -> bool {
        self.arguments.first().is_some_and(|first| !first.starts_with('-'))
    }
}

/// The tools and etcd's flags as one command, for completion and the manual. Nothing is parsed with it.
pub fn describe() -> Command {
    let flags = GROUPS.iter().flat_map(|(group, flags)| flags.iter().map(|flag| argument(flag).help_heading(*group)));
    StoreTool::augment_subcommands(Command::new("store"))
        .after_help("Each flag may also be set by an environment variable: ETCD_DATA_DIR for --data-dir.")
        .args(flags)
}

fn argument(flag: &Flag) -> Arg {
    let default = Some(flag.default).filter(|default| !default.is_empty());
    let argument = Arg::new(flag.name).long(flag.name).help(flag.description()).default_values(default);
    match flag.kind {
        Kind::Bool => argument.num_args(0..=1).require_equals(true),
        Kind::OneOf(values) => argument.value_parser(values.to_vec()),
        _ => argument,
    }
}

/// Runs the tool that the arguments name.
pub async fn run_tool(arguments: StoreArguments) -> Result<(), Failure> {
    let program = std::iter::once("keelstone store".to_owned());
    store_tools::run(ToolArguments::parse_from(program.chain(arguments.arguments)).tool).await
}

/// The folder of the log and the file `member`: a master has them in `store`, a member of the store alone and a restore
/// without `--for-server` in `data_dir` itself.
pub fn log_dir(env: &Env, data_dir: &Path) -> PathBuf {
    let of_master = data_dir.join("store");
    match env.disk().exists(&data_dir.join("wal")) && !env.disk().exists(&of_master.join("wal")) {
        true => data_dir.to_owned(),
        false => of_master,
    }
}

/// Reads `name=address,...`; the addresses of masters may come without `https://`.
pub fn initial_members(list: &str) -> Result<Vec<InitialMember>, Failure> {
    let mut members = InitialMember::parse_list(list).map_err(|e| Failure::Usage(e.to_string()))?;
    for member in members.iter_mut().filter(|member| !member.peer_url.contains("://")) {
        member.peer_url = format!("https://{}", member.peer_url);
    }
    Ok(members)
}

/// Opens the engine in `<data_dir>/engine`.
pub fn open_engine(data_dir: &Path) -> Result<Arc<dyn Engine>, Failure> {
    Ok(Arc::new(RocksEngine::open(engine_dir(data_dir)?, RocksOptions::default())?))
}

/// The same for a member that is to run: a new one if that is damaged. The folder is to be told when the member runs.
pub async fn open_state(
    env: &Env,
    data_dir: &Path,
    config: &StoreConfig,
    options: RocksOptions,
) -> Result<(StateFolder, Arc<dyn Engine>), Failure> {
    let folder = StateFolder::new(env.clone(), engine_dir(data_dir)?, config);
    let engine = folder.open(|dir| RocksEngine::open(dir, options)).await?;
    Ok((folder, Arc::new(engine)))
}

fn engine_dir(data_dir: &Path) -> Result<PathBuf, Failure> {
    private::directory(data_dir).map_err(|e| Failure::Usage(format!("{}: {e}", data_dir.display())))?;
    Ok(data_dir.join("engine"))
}
