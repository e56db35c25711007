//! Why a packet was dropped, with the texts that `monitor` prints.

use std::fmt;

/// Cilium's code. Codes below 130 are for packets that were not dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DropReason(pub u8);

// === impl DropReason ===

impl DropReason {
    pub const FORWARDED: Self = Self(0);
    pub const INVALID_SOURCE_IP: Self = Self(132);
    pub const POLICY_DENIED: Self = Self(133);
    pub const FRAGMENT: Self = Self(157);
    pub const NO_SERVICE: Self = Self(158);
    pub const POLICY_DENIED_BY_DENYLIST: Self = Self(181);

    pub fn is_drop(self) -> bool {
        self.0 >= 130
    }

    /// The text for users; `None` for a code of a later version.
    pub fn name(self) -> Option<&'static str> {
        Some(match self.0 {
            0 => "Success",
            2 => "Invalid packet",
            3 => "Plaintext",
            4 => "Interface Decrypted",
            5 => "LB: No backend slot entry found",
            6 => "LB: No backend entry found",
            7 => "LB: Reverse entry update failed",
            8 => "LB: Reverse entry stale",
            9 => "Fragmented packet",
            10 => "Fragmented packet entry update failed",
            11 => "Missed tail call to custom program",
            12 => "Interface Decrypting",
            13 => "Interface Encrypting",
            14 => "LB: sock cgroup: Reverse entry delete succeeded",
            15 => "MTU error message",
            130 => "Invalid source mac",
            131 => "Invalid destination mac",
            132 => "Invalid source ip",
            133 => "Policy denied",
            134 => "Invalid packet",
            135 => "CT: Truncated or invalid header",
            136 => "Fragmentation needed",
            137 => "CT: Unknown L4 protocol",
            138 => "CT: Can't create entry from packet",
            139 => "Unsupported L3 protocol",
            140 => "Missed tail call",
            141 => "Error writing to packet",
            142 => "Unknown L4 protocol",
            143 => "Unknown ICMPv4 code",
            144 => "Unknown ICMPv4 type",
            145 => "Unknown ICMPv6 code",
            146 => "Unknown ICMPv6 type",
            147 => "Error retrieving tunnel key",
            148 => "Error retrieving tunnel options",
            149 => "Invalid Geneve option",
            150 => "Unknown L3 target address",
            151 => "Stale or unroutable IP",
            152 => "No matching local container found",
            153 => "Error while correcting L3 checksum",
            154 => "Error while correcting L4 checksum",
            155 => "CT: Map insertion failed",
            156 => "Invalid IPv6 extension header",
            157 => "IP fragmentation not supported",
            158 => "Service backend not found",
            160 => "No tunnel/encapsulation endpoint (datapath BUG!)",
            161 => "NAT 46/64 not enabled",
            162 => "Reached EDT rate-limiting drop horizon",
            163 => "Unknown connection tracking state",
            164 => "Local host is unreachable",
            165 => "No configuration available to perform policy decision",
            166 => "Unsupported L2 protocol",
            167 => "No mapping for NAT masquerade",
            168 => "Unsupported protocol for NAT masquerade",
            169 => "FIB lookup failed",
            170 => "Encapsulation traffic is prohibited",
            171 => "Invalid identity",
            172 => "Unknown sender",
            173 => "NAT not needed",
            174 => "Is a ClusterIP",
            175 => "First logical datagram fragment not found",
            176 => "Forbidden ICMPv6 message",
            177 => "Denied by LB src range check",
            178 => "Socket lookup failed",
            179 => "Socket assign failed",
            180 => "Proxy redirection not supported for protocol",
            181 => "Policy denied by denylist",
            182 => "VLAN traffic disallowed by VLAN filter",
            183 => "Incorrect VNI from VTEP",
            184 => "Failed to update or lookup TC buffer",
            185 => "No SID was found for the IP address",
            186 => "SRv6 state was removed during tail call",
            187 => "L3 translation from IPv4 to IPv6 failed (NAT46)",
            188 => "L3 translation from IPv6 to IPv4 failed (NAT64)",
            189 => "Authentication required",
            190 => "No conntrack map found",
            191 => "No nat map found",
            192 => "Invalid ClusterID",
            193 => "Unsupported packet protocol for DSR encapsulation",
            194 => "No egress gateway found",
            195 => "Traffic is unencrypted",
            196 => "TTL exceeded",
            197 => "No node ID found",
            198 => "Rate limited",
            199 => "IGMP handled",
            200 => "IGMP subscribed",
            201 => "Multicast handled",
            202 => "Host datapath not ready",
            203 => "Endpoint policy program not available",
            204 => "No Egress IP configured",
            205 => "Punt to proxy",
            206 => "No device",
            207 => "First logical datagram fragment not found from world",
            _ => return None,
        })
    }
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.pad(name),
            None => f.pad(&self.0.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_print_as_monitor_prints_them() {
        assert_eq!(DropReason::POLICY_DENIED.to_string(), "Policy denied");
        assert_eq!(DropReason::POLICY_DENIED_BY_DENYLIST.to_string(), "Policy denied by denylist");
        assert_eq!(DropReason(255).to_string(), "255");
        assert!(DropReason(130).is_drop() && !DropReason(15).is_drop());
    }
}
