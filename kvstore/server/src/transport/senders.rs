//! Whether the holder of a certificate may speak as a member. It applies where the members' authority gives each its own name.

use crate::core::members::Member;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Member,
    /// It may have been added while this member was away.
    Unknown,
    Impostor(String),
}

/// `name` is the certificate's common name, and `id` whom it claims to be.
pub(super) fn standing(members: &[Member], id: u64, name: &str) -> Standing {
    let Some(claimed) = members.iter().find(|member| member.id == id) else { return Standing::Unknown };
    // A new member has no name until it has described itself.
    let is_new = claimed.name.is_empty() && members.iter().all(|member| member.name != name);
    if claimed.name == name || is_new {
        return Standing::Member;
    }
    Standing::Impostor(format!("the certificate is for {name:?}, and member {id:x} is called {:?}", claimed.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_speaks_only_for_the_member_that_it_names() {
        let members =
            [(1, "a1"), (2, "a2"), (3, "")].map(|(id, name)| Member { id, name: name.into(), ..Member::default() });
        let is_impostor = |id, name| matches!(standing(&members, id, name), Standing::Impostor(_));
        assert!(is_impostor(1, "a2") && is_impostor(1, "removed") && is_impostor(1, "") && is_impostor(3, "a2"));
        assert_eq!(standing(&members, 1, "a1"), Standing::Member);
        assert_eq!(standing(&members, 3, "a3"), Standing::Member);
        assert_eq!(standing(&members, 4, "a1"), Standing::Unknown);
    }
}
