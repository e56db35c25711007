//! Tells an applied object from an earlier one of its name that was deleted.
//!
//! A restored store may bring the record of that delete back, which must not remove the later object. So each object has an
//! annotation with the time up to which deletes precede it. Its own delete gets a later time, whatever the clocks say.

use serde_json::Value;

const ANNOTATION: &str = "causeway/applied-after";

/// The time up to which deletes are those of earlier objects, in seconds since 1970.
pub(crate) fn preceding_delete(object: &Value) -> Option<u64> {
    object["metadata"]["annotations"][ANNOTATION].as_str()?.parse().ok()
}

/// Whether a delete of that time is one of this object.
pub fn is_deleted_by(object: &Value, unix_secs: u64) -> bool {
    preceding_delete(object).is_none_or(|preceding| preceding < unix_secs)
}

/// Leaves an object alone that has no place for it.
pub fn set_preceding_delete(object: &mut Value, unix_secs: u64) {
    let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    let annotations = metadata.entry("annotations").or_insert(Value::Null);
    if annotations.is_null() || annotations.is_object() {
        annotations[ANNOTATION] = unix_secs.to_string().into();
    }
}

/// Leaves the object as it was applied.
pub fn take_preceding_delete(object: &mut Value) -> Option<u64> {
    let preceding = preceding_delete(object)?;
    let metadata = object["metadata"].as_object_mut()?;
    let annotations = metadata.get_mut("annotations")?.as_object_mut()?;
    annotations.remove(ANNOTATION);
    if annotations.is_empty() {
        metadata.remove("annotations");
    }
    Some(preceding)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_later_delete_counts_and_the_annotation_leaves_no_trace() {
        for applied in [json!({"metadata": {"name": "a"}}), json!({"metadata": {"annotations": {"own": "kept"}}})] {
            let mut object = applied.clone();
            assert!(is_deleted_by(&object, 0));
            set_preceding_delete(&mut object, 7);
            assert_eq!([6, 7, 8].map(|at| is_deleted_by(&object, at)), [false, false, true]);
            assert_eq!(take_preceding_delete(&mut object), Some(7));
            assert_eq!(object, applied);
        }
    }
}
