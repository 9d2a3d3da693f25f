//! The rules under test. Each can be removed from the model, and a test shows what then goes wrong.

macro_rules! rules {
    ($($rule:ident: $text:literal,)*) => {
        /// A rule of the product, or an assumption about its environment.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Rule {
            $(#[doc = $text] $rule,)*
        }

        impl Rule {
            pub const ALL: &[Self] = &[$(Self::$rule,)*];

            pub fn text(self) -> &'static str {
                match self {
                    $(Self::$rule => $text,)*
                }
            }
        }
    };
}

rules! {
    // Elections on evidence.
    WitnessQuorum: "a quorum must find the leader's port closed",
    BestCandidate: "only the best of the witnesses stands for election",
    UnchangedVote: "a member acts on evidence only if its vote has not changed since",
    VoteDuringLease: "a candidate with evidence gets votes during the old leader's lease",
    TimerTakesOver: "the election timer takes over if the evidence elects nobody",

    // Reads confirmed by a follower.
    ReadQuorum: "a read is confirmed by a quorum",
    WitnessFollows: "a member confirms only the leader that its vote names",
    FreshWitness: "a vote confirms only the reads that began before it was told",
    OwnCommit: "a leader confirms reads only after it has committed an entry of its term",

    // Checked starts.
    CopyIsChecked: "a member that has lost part of its log or its vote asks the others before it takes part",
    SilentUntilChecked: "a member neither votes, takes entries nor confirms reads before its start is checked",
    AllAreAsked: "a member that catches up needs an answer from each quorum that it was part of",
    AsksTwice: "a member that catches up needs two rounds of answers",
    TermIsClosed: "a member that catches up votes for nobody in the highest term that it hears of",
    VoteFloor: "a member that catches up votes only for a log that reaches the highest entry that it hears of",
    StandsAfterCatchUp: "a member stands for election only after it has caught up",
    FoundersAreAsked: "a founder waits for the answers of other founders",
    LateFounderCatchesUp: "a founder catches up if another founder has applied entries",
    AssumeOneForgets: "at most one of three members has lost data at a time",
    AssumeNoneIsNew: "a member loses its whole disk only after all others have applied an entry",

    // Restore epochs.
    StartByClock: "a restored cluster starts at the time of its restore in microseconds, or above",
    StartAboveKnown: "a restored cluster starts above all revisions that its restore knows",
    TermCarriesStart: "restored members agree on their first revision through the first leader's term",
    SuccessorIsNamed: "a member stops when it meets a cluster that names its own as a predecessor",
    LaterEpochWins: "of two restores that are unaware of each other, the earlier one stops",
    AssumeEarlierClocks: "a restore knows of all earlier ones, or all of them had correct clocks too",

    // Fenced terms.
    NewEpoch: "each term of a Lease has a higher epoch than the one before",
    TokenNamesTerm: "a token counts only if it names the Lease's holder and epoch",
    BarrierIsCompared: "a write must carry the Lease's present barrier",
    CompareInTransaction: "a write's transaction compares the revision at which the Lease had its token",
    RetryAfterRenewal: "a write is checked again if the Lease has changed since",
    OnlyFencedEarly: "a Lease is taken early only from a fenced holder",
    EarlyTakeOver: "the Lease of a dead master is taken before it expires",
    CachesCatchUp: "a leader acts only after its caches have reached the start of its term",
}

/// All rules, or all but one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    without: Option<Rule>,
}

impl Rules {
    pub fn without(rule: Rule) -> Self {
        Self { without: Some(rule) }
    }

    pub(crate) fn has(self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// A guard that goes away with its rule.
    pub(crate) fn demand(self, rule: Rule, holds: bool) -> Allowed {
        (holds || !self.has(rule)).then_some(()).ok_or(Refusal { rule: Some(rule), unmet: rule.text() })
    }
}

/// Why a step cannot happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refusal {
    /// `None` for a condition of Raft, of Kubernetes or of the step's meaning.
    pub rule: Option<Rule>,
    /// The condition that does not hold.
    pub unmet: &'static str,
}

pub(crate) type Allowed = Result<(), Refusal>;

/// A guard that always applies.
pub(crate) fn needs(condition: &'static str, holds: bool) -> Allowed {
    holds.then_some(()).ok_or(Refusal { rule: None, unmet: condition })
}
