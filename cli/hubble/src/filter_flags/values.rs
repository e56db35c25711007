//! Reads the values of filter flags. Case does not matter.

use hubble_flows::kind;
use hubble_flows::pb::{
    DropReason, EventTypeFilter, HttpHeader, IpVersion, TcpFlags, TrafficDirection, Verdict, Workload,
};
use model::{ReservedIdentity, TracePoint};

pub(super) fn workload(text: &str) -> Workload {
    let (kind, name) = text.split_once('/').unwrap_or(("", text));
    Workload { name: name.to_owned(), kind: kind.to_owned() }
}

pub(super) fn identity(text: &str) -> Result<u32, String> {
    let reserved = ReservedIdentity::ALL.map(|identity| (identity.name(), identity.number().get()));
    text.parse().or_else(|_| one_of(text, reserved))
}

pub(super) fn verdict(text: &str) -> Result<i32, String> {
    one_of(text, (1..8).filter_map(|number| Some((Verdict::try_from(number).ok()?.as_str_name(), number))))
}

pub(super) fn drop_reason(text: &str) -> Result<i32, String> {
    one_of(text, (0..256).filter_map(|number| Some((DropReason::try_from(number).ok()?.as_str_name(), number))))
}

pub(super) fn event_type(text: &str) -> Result<EventTypeFilter, String> {
    let (name, subtype) = text.split_once(':').map_or((text, None), |(name, subtype)| (name, Some(subtype)));
    let number = name.parse().or_else(|_| one_of(name, kind::NAMES))?;
    let points = (0..).map_while(|code| Some((TracePoint::from_code(code)?.as_str(), i32::from(code))));
    let subtype = subtype.map(|text| match text.parse() {
        Err(_) if number == kind::TRACE => one_of(text, points),
        parsed => parsed.map_err(|_| format!("the subtype of {name} is a number")),
    });
    let subtype = subtype.transpose()?;
    Ok(EventTypeFilter { r#type: number, match_sub_type: subtype.is_some(), sub_type: subtype.unwrap_or_default() })
}

pub(super) fn tcp_flags(text: &str) -> Result<TcpFlags, String> {
    let mut flags = TcpFlags::default();
    for name in text.split(',') {
        *one_of(name, TcpFlags::NAMES.into_iter().zip(flags.each()))? = true;
    }
    Ok(flags)
}

pub(super) fn direction(text: &str) -> Result<TrafficDirection, String> {
    one_of(text, [("ingress", TrafficDirection::Ingress), ("egress", TrafficDirection::Egress)])
}

pub(super) fn ip_version(text: &str) -> Result<IpVersion, String> {
    match text.to_lowercase().trim_start_matches("ip").trim_start_matches('v') {
        "4" => Ok(IpVersion::IPv4),
        "6" => Ok(IpVersion::IPv6),
        "none" => Ok(IpVersion::IpNotUsed),
        _ => Err(format!("{text:?} is none of v4, v6, none")),
    }
}

pub(super) fn header(text: &str) -> Result<HttpHeader, String> {
    let (key, value) = text.split_once(':').ok_or_else(|| format!("{text:?} is not NAME:VALUE"))?;
    Ok(HttpHeader { key: key.to_owned(), value: value.to_owned() })
}

fn one_of<T>(text: &str, known: impl IntoIterator<Item = (&'static str, T)>) -> Result<T, String> {
    let mut names = Vec::new();
    for (name, value) in known {
        if name.eq_ignore_ascii_case(text) {
            return Ok(value);
        }
        names.push(name);
    }
    Err(format!("{text:?} is none of {}", names.join(", ")))
}
