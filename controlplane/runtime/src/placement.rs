//! The rules for the nodes that a pod may be placed on. Agents admit pods by the same ones.

pub use keelstone_placement::{NodeLabels, selector_matches, selects_node, term_matches, tolerates, untolerated};
