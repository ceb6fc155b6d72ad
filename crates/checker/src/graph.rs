//! Finds cycles in a directed graph with labelled edges. Nothing here recurses, because a history
//! can be one long chain.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) struct Graph<L> {
    edges: Vec<Vec<(usize, L)>>,
}

/// Nodes, each with the label of the edge to the next one.
pub(crate) type Cycle<L> = Vec<(usize, L)>;

impl<L: Copy + Eq> Graph<L> {
    pub fn new(nodes: usize) -> Self {
        Graph {
            edges: vec![Vec::new(); nodes],
        }
    }

    pub fn link(&mut self, from: usize, to: usize, label: L) {
        if from != to && self.edges[from].last() != Some(&(to, label)) {
            self.edges[from].push((to, label));
        }
    }

    /// Returns cycles of edges with these labels, one for each strongly connected component. Each
    /// starts with the first label.
    pub fn cycles(&self, labels: &[L]) -> Vec<Cycle<L>> {
        let component = self.components(labels);
        let (mut cycles, mut done) = (Vec::new(), BTreeSet::new());
        for from in 0..self.edges.len() {
            let is_inside = |node: usize| component[node] == component[from];
            for (to, label) in self.edges_from(from, &labels[..1]) {
                if is_inside(to) && done.insert(component[from]) {
                    let back = self.shortest_path(to, from, labels, is_inside);
                    cycles.push([vec![(from, label)], back].concat());
                }
            }
        }
        cycles
    }

    fn edges_from(&self, node: usize, labels: &[L]) -> impl Iterator<Item = (usize, L)> {
        self.edges[node]
            .iter()
            .copied()
            .filter(|(_, label)| labels.contains(label))
    }

    /// Tarjan's algorithm. Returns the root of each node's component.
    fn components(&self, labels: &[L]) -> Vec<Option<usize>> {
        let nodes = self.edges.len();
        // Ranks count from 1, in the order of the first visits.
        let (mut rank, mut lowest, mut visited) = (vec![0; nodes], vec![0; nodes], 0usize);
        let mut component = vec![None; nodes];
        let (mut unplaced, mut path) = (Vec::new(), Vec::new());
        for root in 0..nodes {
            if rank[root] == 0 {
                path.push((root, self.edges_from(root, labels)));
            }
            while let Some(&mut (node, ref mut edges)) = path.last_mut() {
                if rank[node] == 0 {
                    visited += 1;
                    (rank[node], lowest[node]) = (visited, visited);
                    unplaced.push(node);
                }
                if let Some((next, _)) = edges.next() {
                    if rank[next] == 0 {
                        path.push((next, self.edges_from(next, labels)));
                    } else if component[next].is_none() {
                        lowest[node] = lowest[node].min(rank[next]);
                    }
                    continue;
                }
                path.pop();
                if let Some(&(parent, _)) = path.last() {
                    lowest[parent] = lowest[parent].min(lowest[node]);
                }
                if lowest[node] == rank[node] {
                    while let Some(member) = unplaced.pop_if(|it| rank[*it] >= rank[node]) {
                        component[member] = Some(node);
                    }
                }
            }
        }
        component
    }

    fn shortest_path(
        &self,
        from: usize,
        to: usize,
        labels: &[L],
        is_inside: impl Fn(usize) -> bool,
    ) -> Cycle<L> {
        let (mut reached_by, mut queue) = (BTreeMap::new(), VecDeque::from([from]));
        while let Some(node) = queue.pop_front().filter(|node| *node != to) {
            for (next, label) in self.edges_from(node, labels) {
                if next != from && is_inside(next) && !reached_by.contains_key(&next) {
                    reached_by.insert(next, (node, label));
                    queue.push_back(next);
                }
            }
        }
        let back = std::iter::successors(reached_by.get(&to), |(node, _)| reached_by.get(node));
        let mut path: Cycle<L> = back.copied().collect();
        path.reverse();
        path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn components_agree_with_reachability_in_all_graphs_of_four_nodes() {
        let pairs = || {
            (0..16)
                .map(|pair| (pair / 4, pair % 4))
                .filter(|(a, b)| a != b)
        };
        for bits in 0..1 << 12 {
            let (mut graph, mut reaches) = (Graph::new(4), [[false; 4]; 4]);
            for (_, (a, b)) in pairs().enumerate().filter(|(bit, _)| bits >> bit & 1 == 1) {
                graph.link(a, b, ());
                reaches[a][b] = true;
            }
            for cycle in graph.cycles(&[()]) {
                let next = cycle.iter().cycle().skip(1);
                assert!(cycle.iter().zip(next).all(|(a, b)| reaches[a.0][b.0]));
            }
            for (via, (a, b)) in (0..4).flat_map(|via| pairs().map(move |pair| (via, pair))) {
                reaches[a][b] |= reaches[a][via] && reaches[via][b];
            }
            let component = graph.components(&[()]);
            for (a, b) in pairs() {
                assert_eq!(component[a] == component[b], reaches[a][b] && reaches[b][a]);
            }
        }
    }
}
