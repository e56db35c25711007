//! Evaluates the compares of a transaction.

use std::{cmp::Ordering, ops::ControlFlow};

use crate::core::name::Name;
use crate::{
    core::{
        span::Span,
        store::{Kv, Store},
    },
    pb::etcdserverpb::{
        self as pb,
        compare::{CompareResult, CompareTarget, TargetUnion},
    },
};

/// A key that does not exist, as a compare sees it. Its value cannot be compared.
const ABSENT: Kv = Kv { key: Name::whole(&[]), value: &[], created: 0, modified: 0, version: 0, lease: 0 };

/// Whether every key in the compare's range satisfies it. A missing key counts as one with version 0.
pub(super) fn holds(store: &Store, revision: i64, compare: &pb::Compare) -> bool {
    let span = Span::new(compare.key.clone(), compare.range_end.clone());
    let (mut any, mut all) = (false, true);
    store.each(&span, revision, |kv| {
        any = true;
        all = meets(compare, &kv);
        if all { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    if any { all } else { compare.target != CompareTarget::Value as i32 && meets(compare, &ABSENT) }
}

/// A compare without a value uses 0, or an empty value.
fn meets(compare: &pb::Compare, kv: &Kv) -> bool {
    let wanted = &compare.target_union;
    let number = |is: i64, wanted: Option<i64>| is.cmp(&wanted.unwrap_or(0));
    let order = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Value) => kv.value.cmp(match wanted {
            Some(TargetUnion::Value(value)) => value,
            _ => &[],
        }),
        Ok(CompareTarget::Create) => number(
            kv.created,
            match wanted {
                Some(TargetUnion::CreateRevision(wanted)) => Some(*wanted),
                _ => None,
            },
        ),
        Ok(CompareTarget::Mod) => number(
            kv.modified,
            match wanted {
                Some(TargetUnion::ModRevision(wanted)) => Some(*wanted),
                _ => None,
            },
        ),
        Ok(CompareTarget::Version) => number(
            kv.version,
            match wanted {
                Some(TargetUnion::Version(wanted)) => Some(*wanted),
                _ => None,
            },
        ),
        Ok(CompareTarget::Lease) => number(
            kv.lease,
            match wanted {
                Some(TargetUnion::Lease(wanted)) => Some(*wanted),
                _ => None,
            },
        ),
        // As in etcd.
        Err(_) => Ordering::Equal,
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => order == Ordering::Equal,
        Ok(CompareResult::NotEqual) => order != Ordering::Equal,
        Ok(CompareResult::Greater) => order == Ordering::Greater,
        Ok(CompareResult::Less) => order == Ordering::Less,
        Err(_) => true,
    }
}
