//! The subcommand `export`.

use std::path::PathBuf;

use clap::Args;
use keelstone_chaos_bed::{Failure, Outcome};
use keelstone_chaos_cluster as cluster;
use keelstone_chaos_store::{history_file, planted::PLANTS, record};
use keelstone_checkers::{History, export};

#[derive(Args)]
pub struct Arguments {
    /// The folder of a run.
    folder: PathBuf,
    /// The folder for the files.
    output: PathBuf,
    /// The keys of the store, or the objects of the Kubernetes API.
    #[arg(long, default_value = "register", value_parser = ["register", "objects"])]
    workload: String,
    /// Plants this defect first, by the name that `planted` prints.
    #[arg(long)]
    plant: Option<String>,
}

pub fn run(Arguments { folder, output, workload, plant }: &Arguments) -> Outcome<()> {
    let mut lines = record::read(&history_file(folder))?;
    if let Some(name) = plant {
        let known = PLANTS.iter().chain(cluster::planted::PLANTS).find(|plant| plant.name == name);
        if !known.is_some_and(|plant| (plant.place)(&mut lines)) {
            return Err(Failure::impossible(format!("{name} is no defect that has a place in this history")));
        }
    }
    // The workloads' other lines have other forms.
    let operations = lines.iter().filter(|line| line.source == *workload).filter_map(|line| line.read().ok());
    let history = History { operations: operations.collect() };
    if history.operations.is_empty() {
        return Err(Failure::impossible(format!("the run had no workload {workload}: name another with --workload")));
    }
    Ok(export::write(&history, output)?)
}
