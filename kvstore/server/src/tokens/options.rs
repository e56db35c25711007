//! `--auth-token`: `simple`, or `jwt,sign-method=M,priv-key=FILE[,pub-key=FILE][,ttl=D]`.
//!
//! Source: etcd server/auth/options.go of 3.6. Unlike etcd, unknown options are refused.

use std::{path::PathBuf, time::Duration};

use super::{TokenError, Tokens, jwt::Jwt, keys::Key, simple::Simple};

const JWT_TTL: Duration = Duration::from_secs(300);
/// TTL of simple tokens if the option is 0 or negative, as in etcd.
pub(super) const SIMPLE_TTL: Duration = Duration::from_secs(300);

/// # Errors
/// When the type of token is unknown, or its keys cannot be loaded.
pub(crate) fn parse(text: &str, simple_ttl: Duration) -> Result<Tokens, TokenError> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();
    let (mut method, mut public, mut private, mut ttl) = (None, None, None, None);
    for part in parts {
        let (name, value) = part.split_once('=').ok_or_else(|| TokenError::Option(part.to_owned()))?;
        let place = match name {
            "sign-method" => &mut method,
            "pub-key" => &mut public,
            "priv-key" => &mut private,
            "ttl" => &mut ttl,
            _ => return Err(TokenError::Unknown(name.to_owned())),
        };
        if place.replace(value.to_owned()).is_some() {
            return Err(TokenError::Twice(name.to_owned()));
        }
    }
    match kind {
        "simple" => {
            Ok(Tokens::Simple(Box::new(Simple::new(if simple_ttl.is_zero() { SIMPLE_TTL } else { simple_ttl }))))
        }
        "jwt" => {
            let method = method.unwrap_or_default();
            let ttl = ttl.map_or(Ok(JWT_TTL), |ttl| duration(&ttl).ok_or(TokenError::Ttl(ttl)))?;
            let file = |path: Option<String>| path.filter(|path| !path.is_empty()).map(PathBuf::from);
            let key = Key::load(&method, file(public), file(private))?;
            Ok(Tokens::Jwt(Box::new(Jwt::new(method, key, ttl))))
        }
        _ => Err(TokenError::Kind(text.to_owned())),
    }
}

fn duration(text: &str) -> Option<Duration> {
    runtime::duration(text).filter(|time| !time.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_options_are_refused_with_what_is_wrong() {
        let dir = tempfile::tempdir().unwrap();
        let garbage = dir.path().join("key");
        std::fs::write(&garbage, "no key").unwrap();
        let garbage = garbage.display().to_string();
        for (text, expected) in [
            ("basic", "--auth-token \"basic\" is neither simple nor jwt,sign-method=...,priv-key=...".to_owned()),
            ("jwt,sign-method", "--auth-token: \"sign-method\" is no option of the form name=value".to_owned()),
            ("jwt,ttl=1m,ttl=2m", "--auth-token: ttl is given twice".to_owned()),
            (
                "jwt,pubkey=x",
                "--auth-token: \"pubkey\" is not known: there are sign-method, pub-key, priv-key and ttl".to_owned(),
            ),
            (
                "jwt,sign-method=ES512,priv-key=x",
                "--auth-token: sign-method \"ES512\" is not supported: use HS, RS or PS with 256, 384 or 512, ES256, \
                 ES384 or EdDSA"
                    .to_owned(),
            ),
            ("jwt,sign-method=HS256", "--auth-token: HS256 needs priv-key".to_owned()),
            ("jwt,sign-method=RS256", "--auth-token: RS256 needs priv-key, or pub-key to take tokens only".to_owned()),
            (
                "jwt,sign-method=HS256,priv-key=x,ttl=soon",
                "--auth-token: ttl \"soon\" is no time such as 10m".to_owned(),
            ),
            ("jwt,sign-method=HS256,priv-key=/none", "--auth-token: cannot read /none".to_owned()),
            (
                &format!("jwt,sign-method=ES256,priv-key={garbage}"),
                format!("--auth-token: {garbage} holds no key for ES256: it is not PEM"),
            ),
        ] {
            let error = parse(text, SIMPLE_TTL).expect_err(text);
            assert_eq!(error.to_string(), expected, "{text}");
        }
        assert!(matches!(parse("simple", Duration::ZERO), Ok(Tokens::Simple(_))));
    }

    #[test]
    fn times_are_read_as_go_writes_them() {
        assert_eq!(duration("1.5h"), Some(Duration::from_secs(5_400)));
        assert_eq!(duration("250ms"), Some(Duration::from_millis(250)));
        for bad in ["", "5", "s", "5 s", "-5s", "0s", "99999999999999999999h"] {
            assert_eq!(duration(bad), None, "{bad}");
        }
    }
}
