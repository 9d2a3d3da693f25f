/// How much is measured.
pub struct Plan {
    pub quick: bool,
    /// Rounds of each system and row, in turn.
    pub rounds: usize,
    pub round_s: f64,
    /// Keys of the large store.
    pub large_keys: u64,
    /// Times that the leader is killed.
    pub kills: usize,
    /// Seconds of puts beside quiet and beside each of the things that go on.
    pub reclaim_s: u64,
    /// Leases that end at one time.
    pub leases: u64,
    pub go_clients: Option<std::path::PathBuf>,
    only: Vec<String>,
}

impl Plan {
    pub fn new(quick: bool, only: &[String]) -> Self {
        let (only, go_clients) = (only.to_vec(), None);
        let (reclaim_s, leases) = if quick { (3, 20_000) } else { (15, 100_000) };
        match quick {
            true => Self {
                quick,
                rounds: 2,
                round_s: 1.0,
                large_keys: 50_000,
                kills: 2,
                reclaim_s,
                leases,
                go_clients,
                only,
            },
            false => Self {
                quick,
                rounds: 3,
                round_s: 4.0,
                large_keys: 1_000_000,
                kills: 20,
                reclaim_s,
                leases,
                go_clients,
                only,
            },
        }
    }

    /// The table's description of this run.
    pub fn about(&self) -> String {
        let length = if self.quick { "Quick run" } else { "Full run" };
        let Self { rounds, round_s, large_keys, .. } = self;
        format!(
            "{length}: {rounds} rounds of {round_s} s for each system and row, in turn; {large_keys} keys in the large store."
        )
    }

    pub fn wants(&self, row: &str) -> bool {
        self.only.is_empty() || self.names(row)
    }

    /// Whether `--only` asks for the row.
    pub fn names(&self, row: &str) -> bool {
        self.only.iter().any(|part| row.contains(part.as_str()))
    }
}
