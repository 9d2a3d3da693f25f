use std::{cmp::Reverse, collections::BTreeMap, collections::BTreeSet, sync::Arc};

use crate::{
    framework::{Group, Plugin, Refusal},
    journal::{Change, Position},
    judges::Judges,
    node_info::NodeInfo,
    pod_info::PodInfo,
    snapshot::Snapshot,
};

/// The cached filter results and scores of every node for pods of one shape. The ranking is kept up to date
/// with the snapshot: a change costs as much as the nodes that it touches, and a decision as much as there
/// are groups of equivalent nodes.
pub struct Ranking {
    pub judges: Judges,
    pod: Arc<PodInfo>,
    read: Position,
    /// By name.
    nodes: Vec<RankedNode>,
    groups: BTreeMap<Arc<Standing>, BTreeSet<Member>>,
    /// The nodes with nominated pods, if some plugin has marks: what these pods change is not in the node's marks.
    unsettled: BTreeSet<u32>,
}

struct RankedNode {
    node: Arc<str>,
    standing: Arc<Standing>,
    score: i64,
}

/// Nodes of equal standing get equal answers from all plugins that depend on the cluster as a whole.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Refused(Refusal),
    Marked(Vec<i64>),
}

/// A node in its group: the best score first, then the first by name.
type Member = (Reverse<i64>, u32);

impl Ranking {
    /// Filters and scores all nodes, or only the nodes named in `only`.
    ///
    /// # Errors
    /// Why the pod cannot be placed on any node.
    pub fn new(
        plugins: &[Box<dyn Plugin>],
        snapshot: &Snapshot,
        pod: &Arc<PodInfo>,
        only: Option<&BTreeSet<&str>>,
    ) -> Result<Self, String> {
        let judges = Judges::prepare(plugins, snapshot, pod)?;
        let nodes = snapshot.nodes().filter(|node| only.is_none_or(|names| names.contains(&*node.name)));
        let mut ranking = Self {
            judges,
            pod: pod.clone(),
            read: snapshot.journal.position(),
            nodes: Vec::new(),
            groups: BTreeMap::new(),
            unsettled: BTreeSet::new(),
        };
        let mut members: BTreeMap<Arc<Standing>, Vec<Member>> = BTreeMap::new();
        for (index, node) in (0..).zip(nodes) {
            let (standing, score) = ranking.evaluate(index, node, snapshot);
            let standing =
                members.get_key_value(&standing).map_or_else(|| Arc::new(standing), |(known, _)| known.clone());
            members.entry(standing.clone()).or_default().push((Reverse(score), index));
            ranking.nodes.push(RankedNode { node: node.name.clone(), standing, score });
        }
        ranking.groups = members.into_iter().map(|(standing, nodes)| (standing, nodes.into_iter().collect())).collect();
        Ok(ranking)
    }

    fn evaluate(&mut self, index: u32, node: &NodeInfo, snapshot: &Snapshot) -> (Standing, i64) {
        let expected = snapshot.nominations().before(self.pod.priority(), &node.name, "");
        let refusal = if expected.is_empty() {
            self.unsettled.remove(&index);
            self.judges.filter_alone(node)
        } else {
            if self.judges.have_marks() {
                self.unsettled.insert(index);
            }
            self.judges.filter_beside(node, &expected)
        };
        match refusal {
            Some(refusal) => (Standing::Refused(refusal), 0),
            None => (Standing::Marked(self.judges.marks(node)), self.judges.score(node)),
        }
    }

    /// Applies the snapshot's changes since the last call; false if the ranking must be rebuilt.
    pub fn catch_up(&mut self, snapshot: &Snapshot) -> bool {
        let Some(changes) = snapshot.journal.since(self.read) else { return false };
        let mut touched: BTreeSet<&str> = BTreeSet::new();
        for change in changes {
            match change {
                Change::Pod(pod, by) => {
                    if let Some(node) = snapshot.node(pod.node()) {
                        self.judges.count(pod, node, *by);
                        touched.insert(pod.node());
                    }
                }
                Change::Taints(_) if self.judges.count_by_taints() => return false,
                Change::Node(node) | Change::Taints(node) => drop(touched.insert(node)),
            }
        }
        self.read = snapshot.journal.position();
        if self.judges.are_outdated() {
            return false;
        }
        let unsettled: Vec<Arc<str>> =
            self.unsettled.iter().map(|index| self.nodes[*index as usize].node.clone()).collect();
        touched.extend(unsettled.iter().map(|node| &**node));
        for node in touched {
            if let (Some(node), Some(index)) = (snapshot.node(node), self.index_of(node)) {
                let (standing, score) = self.evaluate(index, node, snapshot);
                self.move_to(index, standing, score);
            }
        }
        true
    }

    fn index_of(&self, node: &str) -> Option<u32> {
        self.nodes.binary_search_by(|ranked| (*ranked.node).cmp(node)).ok().and_then(|index| u32::try_from(index).ok())
    }

    fn move_to(&mut self, index: u32, standing: Standing, score: i64) {
        let ranked = &mut self.nodes[index as usize];
        if *ranked.standing == standing && ranked.score == score {
            return;
        }
        if let Some(group) = self.groups.get_mut(&ranked.standing) {
            group.remove(&(Reverse(ranked.score), index));
            if group.is_empty() {
                self.groups.remove(&ranked.standing);
            }
        }
        let standing =
            self.groups.get_key_value(&standing).map_or_else(|| Arc::new(standing), |(known, _)| known.clone());
        self.groups.entry(standing.clone()).or_default().insert((Reverse(score), index));
        (ranked.standing, ranked.score) = (standing, score);
    }

    /// The node with the best score; of equally good ones the first by name.
    pub fn best(&self, snapshot: &Snapshot) -> Option<&str> {
        let open = self.groups.iter().filter_map(|(standing, members)| match &**standing {
            Standing::Marked(marks) if self.judges.filter_marked(marks).is_none() => {
                Some((Group { marks, nodes: members.len() }, members.first()?))
            }
            _ => None,
        });
        let (groups, first): (Vec<Group>, Vec<&Member>) = open.unzip();
        let scores = match groups.as_slice() {
            [] => return None,
            [Group { nodes: 1, .. }] => vec![0],
            groups => self.judges.compare(groups, snapshot),
        };
        let best =
            scores.iter().zip(first).map(|(score, (Reverse(own), index))| (Reverse(score + own), *index)).min()?;
        Some(&self.nodes[best.1 as usize].node)
    }

    /// The reasons for which nodes are refused, each with its number of nodes.
    pub fn refusals(&self) -> impl Iterator<Item = (Refusal, usize)> + '_ {
        self.groups.iter().filter_map(|(standing, members)| Some((self.refusal(standing)?, members.len())))
    }

    fn refusal(&self, standing: &Standing) -> Option<Refusal> {
        match standing {
            Standing::Refused(refusal) => Some(refusal.clone()),
            Standing::Marked(marks) => self.judges.filter_marked(marks),
        }
    }

    pub fn knows(&self, node: &str) -> bool {
        self.index_of(node).is_some()
    }

    /// Why the pod cannot run on this node; `None` if it can.
    pub fn refusal_of(&self, node: &str) -> Option<Refusal> {
        let ranked = &self.nodes[self.index_of(node)? as usize];
        self.refusal(&ranked.standing)
    }

    /// The candidates for preemption, by name: the nodes on which other pods are in the way.
    pub fn taken(&self) -> Vec<Arc<str>> {
        let taken =
            self.groups.iter().filter(|(standing, _)| self.refusal(standing).is_some_and(|refusal| refusal.by_pods));
        let mut taken: Vec<u32> = taken.flat_map(|(_, members)| members.iter().map(|(_, index)| *index)).collect();
        taken.sort_unstable();
        taken.into_iter().map(|index| self.nodes[index as usize].node.clone()).collect()
    }
}
