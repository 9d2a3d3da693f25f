use clap::Args;
use keelstone_controllers::{Choice, Selection};

/// The flag that selects the controllers.
#[derive(Args, Clone)]
pub struct SelectionArguments {
    /// The controllers to run, by kube-controller-manager's names: `*` is all, NAME enables one and -NAME disables it.
    /// For example, `*,-cronjob-controller`. Without `*`, only those that are enabled by name run.
    #[arg(long, value_name = "NAMES", default_value = "*", value_delimiter = ',', allow_hyphen_values = true)]
    controllers: Vec<Choice>,
}

impl SelectionArguments {
    pub fn selection(&self) -> Selection {
        Selection::new(&self.controllers)
    }
}
