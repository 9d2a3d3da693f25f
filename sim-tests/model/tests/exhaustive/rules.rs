//! Each rule is needed: without it, and with all others, a check that passes otherwise finds a counterexample.

use keelstone_model::{Rule, Rules, evidence, fence, restores, store};

use crate::{explore::Search, *};

macro_rules! needed {
    ($($(#[$attribute:meta])* $name:ident: $rule:ident, $check:ident, $search:ident, $what:expr;)*) => {
        $(
            #[test]
            $(#[$attribute])*
            fn $name() {
                let found = $check(Rules::without(Rule::$rule), Search::$search).expect_err("the rule is not needed");
                println!("Without the rule that {}, {}:\n  {}", Rule::$rule.text(), found.what, found.steps.join("\n  "));
                assert_eq!(found.what, $what);
            }
        )*

        #[test]
        fn every_rule_has_a_test() {
            assert_eq!([$(Rule::$rule),*], Rule::ALL);
        }
    };
}

needed! {
    witness_quorum: WitnessQuorum, EVIDENCE, Safety, evidence::DEPOSED;
    best_candidate: BestCandidate, EVIDENCE, Safety, evidence::WAITED;
    unchanged_vote: UnchangedVote, EVIDENCE, Safety, evidence::DEPOSED;
    vote_during_lease: VoteDuringLease, EVIDENCE, Safety, evidence::WAITED;
    timer_takes_over: TimerTakesOver, EVIDENCE, Liveness, evidence::NO_LEADER;

    read_quorum: ReadQuorum, READS, Safety, store::STALE_READ;
    witness_follows: WitnessFollows, READS, Safety, store::STALE_READ;
    fresh_witness: FreshWitness, READS, Safety, store::STALE_READ;
    own_commit: OwnCommit, READS, Safety, store::STALE_READ;

    copy_is_checked: CopyIsChecked, COPIED_LOG, Safety, store::LOST_ENTRY;
    silent_until_checked: SilentUntilChecked, COPIED_LOG, Safety, store::LOST_ENTRY;
    all_are_asked: AllAreAsked, COPIED_LOG, Safety, store::LOST_ENTRY;
    asks_twice: AsksTwice, COPY_AND_CRASH, Safety, store::LOST_ENTRY;
    term_is_closed: TermIsClosed, COPIED_WITNESS, Safety, store::STALE_READ;
    vote_floor: VoteFloor, COPIED_LOG, Safety, store::LOST_ENTRY;
    stands_after_catch_up: StandsAfterCatchUp, COPIED_LOG, Safety, store::LOST_ENTRY;
    founders_are_asked: FoundersAreAsked, FOUNDING, Safety, store::LOST_ENTRY;
    late_founder_catches_up: LateFounderCatchesUp, FOUNDING, Safety, store::LOST_ENTRY;
    #[ignore = "explores a large model: make model"]
    assume_one_forgets: AssumeOneForgets, TWO_COPIES, Safety, store::LOST_ENTRY;
    assume_none_is_new: AssumeNoneIsNew, FOUNDING, Safety, store::TWO_LEADERS;

    start_by_clock: StartByClock, RESTORES, Safety, restores::REWOUND;
    start_above_known: StartAboveKnown, RESTORES, Safety, restores::REWOUND;
    term_carries_start: TermCarriesStart, RESTORES, Safety, restores::REWOUND;
    successor_is_named: SuccessorIsNamed, RESTORES, Liveness, restores::TWO_CLUSTERS;
    later_epoch_wins: LaterEpochWins, RESTORES, Liveness, restores::TWO_CLUSTERS;
    assume_earlier_clocks: AssumeEarlierClocks, RESTORES, Safety, restores::REWOUND;

    new_epoch: NewEpoch, FENCE, Safety, fence::LATE_WRITE;
    token_names_term: TokenNamesTerm, FENCE, Safety, fence::CUT_SHORT;
    barrier_is_compared: BarrierIsCompared, FENCE, Safety, fence::PASSED_BARRIER;
    compare_in_transaction: CompareInTransaction, FENCE, Safety, fence::LATE_WRITE;
    retry_after_renewal: RetryAfterRenewal, FENCE, Liveness, fence::STUCK_WRITE;
    only_fenced_early: OnlyFencedEarly, FENCE, Safety, fence::CUT_SHORT;
    early_take_over: EarlyTakeOver, FENCE, Safety, fence::WAITED;
    caches_catch_up: CachesCatchUp, FENCE, Safety, fence::STALE_CACHE;
}
