//! Twelve bugs that replicated etcd has had, each as one edit of our store.

use super::Mutant;

const SIMULATION: &str = "seeds_pass_every_check";

pub(super) const MUTANTS: [Mutant; 12] = [
    // etcd's issue 13766.
    Mutant {
        name: "store-index-and-data-saved-apart",
        file: "kvstore/server/src/core/checkpoint.rs",
        right: "index: state.applied,",
        wrong: "index: state.applied.saturating_sub(1),",
        caught_by: SIMULATION,
    },
    // etcd's issue 14370.
    Mutant {
        name: "store-acknowledges-before-the-sync",
        file: "kvstore/server/src/core/consensus.rs",
        right: "if is_free && !self.is_slow() {",
        wrong: "if is_free || message.term == self.written_term {",
        caught_by: SIMULATION,
    },
    // etcd's issue 20418.
    Mutant {
        name: "store-takes-an-old-answer-for-a-read",
        file: "kvstore/server/src/core/reads.rs",
        right: "|round| round.id == id",
        wrong: "|round| round.id == id || id != 0",
        caught_by: SIMULATION,
    },
    // etcd's issue 7331.
    Mutant {
        name: "store-reads-before-the-first-commit",
        file: "kvstore/server/src/core/consensus.rs",
        right: "self.is_leader() && self.node.raft.commit_to_current_term()",
        wrong: "self.is_leader()",
        caught_by: SIMULATION,
    },
    // etcd's issue 15247.
    Mutant {
        name: "store-counts-leases-after-it-has-led",
        file: "kvstore/server/src/core/apply.rs",
        right: "self.stop_counting_leases();",
        wrong: "",
        caught_by: SIMULATION,
    },
    // etcd's issue 14571.
    Mutant {
        name: "store-snapshot-lacks-users",
        file: "kvstore/server/src/core/checkpoint.rs",
        right: "let auth = state.auth.rows();",
        wrong: "let auth = state.auth.rows().filter(|_| false);",
        caught_by: SIMULATION,
    },
    // etcd's issue 11689.
    Mutant {
        name: "store-members-apply-an-entry-differently",
        file: "kvstore/server/src/core/apply.rs",
        right: "None => decode(index, &data)?,",
        wrong: "None => decode(index, &data)?.filter(|it| !matches!(it.1, Write::LeaseExpire { .. })),",
        caught_by: SIMULATION,
    },
    // etcd's issue 18667.
    Mutant {
        name: "store-checks-a-range-on-one-member",
        file: "kvstore/server/src/core/state.rs",
        right: "self.apply_txn(term, principal, txn).map",
        wrong: "self.apply_txn(term, principal, &pb::TxnRequest { success: txn.success.iter().take(1).cloned().collect(), ..txn.clone() }).map",
        caught_by: SIMULATION,
    },
    // etcd's issue 15271.
    Mutant {
        name: "store-watches-ignore-a-snapshot",
        file: "kvstore/server/src/core/transfers.rs",
        right: "self.hub.continue_in(&self.state.store);",
        wrong: "",
        caught_by: SIMULATION,
    },
    // etcd's issue 8935.
    Mutant {
        name: "store-goes-on-without-the-snapshot-on-disk",
        file: "kvstore/server/src/driver/writes.rs",
        right: "snapshot.finish()?;",
        wrong: "drop(snapshot);",
        caught_by: SIMULATION,
    },
    // etcd's issue 13509.
    Mutant {
        name: "store-member-returns-with-lost-data",
        file: "kvstore/server/src/core/peers.rs",
        right: "if receiver_had.term > self.consensus.term() || receiver_had.index > self.consensus.last_index() {",
        wrong: "if false {",
        caught_by: SIMULATION,
    },
    // etcd's issue 19557.
    Mutant {
        name: "store-forgets-a-promotion",
        file: "kvstore/server/src/core/members.rs",
        right: "next.rows[at].is_learner = false,",
        wrong: "next.rows[at].is_learner = true,",
        caught_by: SIMULATION,
    },
];
