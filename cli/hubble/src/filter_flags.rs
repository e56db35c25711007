//! The flags that filter flows. `--not` turns the next one around, so their order counts, and they are read by hand.

mod builder;
mod values;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command};
use hubble_flows::pb::FlowFilter;

use self::builder::Builder;

/// A flag: its name, its letter, the name of its value if it has one, and its help.
type Flag = (&'static str, Option<char>, &'static str, &'static str);

/// Flags about one end. Each also has the forms `--from-` and `--to-`.
const OF_ENDS: [Flag; 11] = [
    ("pod", None, "[NAMESPACE/]PREFIX", "a pod whose name begins so; without a namespace, in default"),
    ("namespace", Some('n'), "NAME", "a namespace"),
    ("all-namespaces", Some('A'), "", "any namespace"),
    ("label", Some('l'), "SELECTOR", "labels such as app=web or reserved:world"),
    ("service", None, "[NAMESPACE/]PREFIX", "the address of a Service whose name begins so"),
    ("workload", None, "[KIND/]NAME", "a workload, such as Deployment/web"),
    ("identity", None, "IDENTITY", "an identity: a number, or a name such as world"),
    ("ip", None, "ADDRESS", "an address or a prefix"),
    ("port", None, "PORT", "a port"),
    ("fqdn", None, "PATTERN", "a DNS name, such as *.example.com"),
    ("cluster", None, "NAME", "a cluster"),
];
const OTHERS: [Flag; 26] = [
    ("not", None, "", "Leave out what the next filter matches. Several such filters must all match"),
    ("verdict", None, "VERDICT", "FORWARDED, DROPPED, AUDIT, REDIRECTED, ERROR, TRACED or TRANSLATED"),
    ("drop-reason-desc", None, "REASON", "Drops with this reason, such as POLICY_DENIED"),
    ("type", Some('t'), "TYPE[:SUBTYPE]", "drop, policy-verdict, l7, trace-sock or trace, as in trace:to-endpoint"),
    ("protocol", None, "PROTOCOL", "tcp, udp, sctp, icmp, icmpv4, icmpv6, vrrp, igmp, dns or http"),
    ("tcp-flags", None, "FLAGS", "Packets with all of these flags, such as syn,ack"),
    ("traffic-direction", None, "DIRECTION", "Connections into a pod (ingress), or out of it (egress)"),
    ("reply", None, "", "Replies"),
    ("not-reply", None, "", "Packets of the side that opened the connection"),
    ("ipv4", Some('4'), "", "IPv4"),
    ("ipv6", Some('6'), "", "IPv6"),
    ("ip-version", None, "VERSION", "v4, v6, or none for packets without IP"),
    ("snat-ip", None, "ADDRESS", "Connections that leave with this source address, or one of this prefix"),
    ("node-name", None, "[CLUSTER/]PATTERN", "Flows that these nodes saw, such as west/ or worker-*"),
    ("node-label", None, "SELECTOR", "Flows that nodes with these labels saw"),
    ("interface", None, "NAME", "Packets at this device"),
    ("uuid", None, "UUID", "The flow with this UUID"),
    ("encrypted", None, "", "Packets that were encrypted between nodes"),
    ("unencrypted", None, "", "Packets that were not"),
    ("http-status", None, "STATUS", "HTTP answers such as 404 or 5+"),
    ("http-method", None, "METHOD", "HTTP requests with this method"),
    ("http-path", None, "REGEX", "HTTP requests whose path matches"),
    ("http-url", None, "REGEX", "HTTP requests whose URL matches"),
    ("http-header", None, "NAME:VALUE", "HTTP messages with this header"),
    ("trace-id", None, "ID", "HTTP requests of this trace"),
    ("ip-trace-id", None, "NUMBER", "Packets with this number in an IP option"),
];

/// The filters that the flags make.
pub(crate) struct FilterFlags {
    pub(crate) allowing: Vec<FlowFilter>,
    pub(crate) denying: Vec<FlowFilter>,
}

/// Name, letter, name of the value, and help.
fn flags() -> impl Iterator<Item = (String, Option<char>, &'static str, String)> {
    let of_ends = OF_ENDS.into_iter().flat_map(|(name, letter, value, what)| {
        [
            (name.to_owned(), letter, value, format!("Flows from or to {what}")),
            (format!("from-{name}"), None, value, "The same for the source".to_owned()),
            (format!("to-{name}"), None, value, "The same for the destination".to_owned()),
        ]
    });
    of_ends.chain(OTHERS.map(|(name, letter, value, help)| (name.to_owned(), letter, value, help.to_owned())))
}

/// Name, letter, name of the value, and help.
type Described = (String, Option<char>, &'static str, String);

/// clap wants names that live for ever.
static FLAGS: std::sync::LazyLock<Vec<Described>> = std::sync::LazyLock::new(|| flags().collect());

impl clap::Args for FilterFlags {
    fn augment_args(command: Command) -> Command {
        command.args(FLAGS.iter().map(|(name, letter, value, help)| {
            let arg = Arg::new(&**name)
                .long(&**name)
                .short(*letter)
                .help(help)
                .help_heading("Filters")
                .action(ArgAction::Append);
            if value.is_empty() { arg.num_args(0).default_missing_value("true") } else { arg.value_name(*value) }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for FilterFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Vec::new();
        for (name, ..) in FLAGS.iter() {
            let (places, values) = (matches.indices_of(name), matches.get_many::<String>(name));
            given.extend(
                places
                    .into_iter()
                    .flatten()
                    .zip(values.into_iter().flatten())
                    .map(|(at, value)| (at, &**name, &**value)),
            );
        }
        given.sort_unstable();
        Self::of(given.into_iter().map(|(_, name, value)| (name, value)))
            .map_err(|why| clap::Error::raw(ErrorKind::ValueValidation, why))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

impl FilterFlags {
    fn of<'a>(mut flags: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Self, String> {
        let (mut allowing, mut denying) = (Builder::default(), Builder::default());
        while let Some(flag) = flags.next() {
            let (builder, (name, value)) = match flag {
                ("not", _) => {
                    (&mut denying, flags.next().filter(|(name, _)| *name != "not").ok_or("a filter must follow --not")?)
                }
                _ => (&mut allowing, flag),
            };
            builder.add(name, value).map_err(|why| format!("--{name}: {why}"))?;
        }
        Ok(Self { allowing: allowing.finish()?, denying: denying.finish()? })
    }
}
