//! Parses CIDRs as peers.

use model::{CidrPeer, Peer, Prefix, Reference, Which};

use super::selector;
use crate::Refused;
use crate::objects::ParseOptions;
use crate::strict::{Fields, PathValue};

/// Parses an element of `toCIDR` and `fromCIDR`.
pub(super) fn plain(at: &PathValue<'_>, options: &ParseOptions) -> Result<Peer, Refused> {
    Ok(peer(at.parse()?, &[], options))
}

/// Parses an element of `toCIDRSet` and `fromCIDRSet`.
pub(super) fn set(at: &PathValue<'_>, options: &ParseOptions) -> Result<Peer, Refused> {
    let mut fields = at.fields()?;
    let given = ["cidr", "cidrGroupRef", "cidrGroupSelector"].map(|name| fields.take(name));
    let cidr = given[0].as_ref().map(PathValue::parse).transpose()?;
    let except = except(&mut fields, cidr)?;
    fields.finish()?;
    let which = match (cidr, given) {
        (Some(cidr), [_, None, None]) => return Ok(peer(cidr, &except, options)),
        (None, [_, Some(name), None]) => Which::Named(name.text()?.into()),
        (None, [_, None, Some(labels)]) => Which::Labelled(selector::plain(Some(labels))?),
        _ => return at.refuse("exactly one of cidr, cidrGroupRef and cidrGroupSelector is required"),
    };
    Ok(Peer::Reference(Reference::CidrGroups { which, except }))
}

/// Takes the ranges that are left out of `cidr`, or out of groups.
pub(crate) fn except(fields: &mut Fields<'_>, cidr: Option<Prefix>) -> Result<Vec<Prefix>, Refused> {
    let mut except = fields.list("except", |item| {
        let prefix: Prefix = item.parse()?;
        match cidr.filter(|cidr| !cidr.covers(prefix)) {
            Some(cidr) => item.refuse(format!("{prefix} is not within {cidr}")),
            None => Ok(prefix),
        }
    })?;
    except.sort();
    except.dedup();
    Ok(except)
}

/// A range without those parts of `except`, which is sorted, that lie within it.
pub(crate) fn peer(cidr: Prefix, except: &[Prefix], options: &ParseOptions) -> Peer {
    if cidr.is_within(except) {
        return Peer::Entity(model::Entity::None);
    }
    let later = &except[except.partition_point(|except| *except < cidr)..];
    let except = later.iter().copied().take_while(|except| cidr.covers(*except)).collect();
    Peer::Cidr(CidrPeer { cidr, except, world: options.families.world(cidr.family()) })
}
