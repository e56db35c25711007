//! Parses CiliumBGPPeerConfigs.

use model::bgp::{Bfd, Family, ImportRule, PeerConfig};
use model::{IpFamily, Prefix, SecretName};

use super::{device_name, family, limited, selector};
use crate::Refused;
use crate::strict::Fields;

pub(super) fn parse(spec: &mut Fields<'_>) -> Result<PeerConfig, Refused> {
    let mut config = PeerConfig::default();
    spec.object("transport", |transport| {
        config.port = transport.number("peerPort", 1..=u16::MAX)?.unwrap_or(config.port);
        config.source_interface =
            transport.take("sourceInterface").map(|at| device_name(&at, at.text()?)).transpose()?;
        Ok(())
    })?;
    spec.object("timers", |timers| self::timers(timers, &mut config))?;
    if let Some(at) = spec.take("authSecretRef") {
        SecretName::try_new("default", at.text()?).or_else(|_| at.refuse("not the name of a Secret"))?;
        config.secret = Some(at.text()?.to_owned());
    }
    let restart = spec.object("gracefulRestart", |restart| {
        let secs = restart.number("restartTimeSeconds", 1..=4095)?.unwrap_or(120);
        Ok(restart.require("enabled")?.boolean()?.then_some(secs))
    })?;
    config.restart_secs = restart.flatten();
    config.multihop = spec.number("ebgpMultihop", 1..=u8::MAX)?.unwrap_or(1);
    config.bfd = spec.object("bfd", bfd)?.flatten();
    let families = limited(spec, "families", 16, |at| at.object(one_family))?;
    if families.len() > 2 || matches!(&families[..], [one, other] if one.family == other.family) {
        return Err(Refused::at(
            "spec.families",
            "a family is listed twice: select all its advertisements in one entry",
        ));
    }
    if !families.is_empty() {
        config.families = families;
    }
    Ok(config)
}

fn timers(timers: &mut Fields<'_>, config: &mut PeerConfig) -> Result<(), Refused> {
    let retry = timers.number("connectRetryTimeSeconds", 1..=i32::MAX.cast_unsigned())?;
    config.connect_retry_secs = retry.unwrap_or(config.connect_retry_secs);
    config.hold_secs = timers.number("holdTimeSeconds", 3..=u16::MAX)?.unwrap_or(config.hold_secs);
    let keepalive = timers.number("keepAliveTimeSeconds", 1..=u16::MAX)?;
    config.keepalive_secs = keepalive.unwrap_or(config.keepalive_secs.min(config.hold_secs / 3));
    if config.keepalive_secs > config.hold_secs {
        return timers.refuse("keepAliveTimeSeconds must not be larger than holdTimeSeconds");
    }
    Ok(())
}

fn bfd(fields: &mut Fields<'_>) -> Result<Option<Bfd>, Refused> {
    let bfd = Bfd {
        transmit_millis: fields.number("transmitIntervalMilliseconds", 50..=60_000)?.unwrap_or(200),
        receive_millis: fields.number("receiveIntervalMilliseconds", 50..=60_000)?.unwrap_or(200),
        multiplier: fields.number("detectMultiplier", 2..=u8::MAX)?.unwrap_or(3),
    };
    Ok(fields.require("enabled")?.boolean()?.then_some(bfd))
}

fn one_family(fields: &mut Fields<'_>) -> Result<Family, Refused> {
    let (family, safi) = (family(&fields.require("afi")?)?, fields.require("safi")?);
    if safi.text()? != "unicast" {
        return safi.refuse("only unicast is supported");
    }
    Ok(Family {
        family,
        advertisements: fields.take("advertisements").map(|at| selector::plain(Some(at))).transpose()?,
        max_prefixes: fields.number("maxPrefixes", 1..=Family::MAX_PREFIXES)?,
        import: limited(fields, "import", 256, |at| at.object(|rule| import_rule(rule, family)))?,
    })
}

/// As in routers' prefix lists: without lengths, only the range itself is meant.
fn import_rule(fields: &mut Fields<'_>, family: IpFamily) -> Result<ImportRule, Refused> {
    let at = fields.require("cidr")?;
    let range: Prefix = at.parse()?;
    if range.family() != family {
        return at.refuse(format!("not a range of {family}"));
    }
    let widest = Prefix::host(range.addr()).bits();
    let min = fields.number("minLength", range.bits()..=widest)?;
    let max = fields.number("maxLength", min.unwrap_or(range.bits())..=widest)?;
    let max_length = max.unwrap_or(if min.is_some() { widest } else { range.bits() });
    Ok(ImportRule { range, min_length: min.unwrap_or(range.bits()), max_length })
}
