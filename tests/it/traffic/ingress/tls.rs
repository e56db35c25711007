//! TLS that an Ingress ends or passes on.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::header;
use testbed::{Authority, authority_file, wait_until};

use super::gateways::{gateway, route, rule};
use super::{Cluster, Objects, Policy, addresses, gets, ingress, spec};
use crate::traffic::http;

pub(super) fn secret(name: &str, chain: &str, key: &str) -> Value {
    let data = json!({"tls.crt": chain, "tls.key": key});
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "demo", "name": name}, "stringData": data})
}

/// Our checks pass it, and Envoy's do not.
fn with_bytes_left_over() -> Result<Value> {
    let folder = tempfile::tempdir()?;
    let script = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -subj /CN=odd -outform DER -out der
                  echo -----BEGIN CERTIFICATE-----; echo more | cat der - | base64; echo -----END CERTIFICATE-----";
    let made = std::process::Command::new("sh").args(["-ec", script]).current_dir(folder.path()).output()?;
    Ok(secret("odd", &String::from_utf8(made.stdout)?, &std::fs::read_to_string(folder.path().join("key"))?))
}

/// Each of these mistakes of one namespace harmed the hosts of another.
pub(crate) fn of_one_namespace_harms_no_other(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path(), vec!["*.shop.example".to_owned(), "new.example".to_owned()])?;
    let issue = |name| {
        let (chain, key) = authority.issue(name)?;
        anyhow::Ok([std::fs::read_to_string(chain)?, std::fs::read_to_string(key)?])
    };
    let ([chain, key], [_, other_key]) = (issue("first")?, issue("second")?);
    let shared = |name: &str, host: &str, certified: &str, secret: &str| {
        let mut object = ingress(name, &[&format!("{host} Prefix / near")], &[("loadbalancer-mode", "shared")]);
        object["spec"]["tls"] = json!([{"hosts": [certified], "secretName": secret}]);
        object["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z".into();
        object
    };
    let of_other = |mut object: Value| {
        object["metadata"]["namespace"] = "other".into();
        object["metadata"]["creationTimestamp"] = "2021-01-01T00:00:00Z".into();
        object
    };
    let passthrough = [("loadbalancer-mode", "shared"), ("tls-passthrough", "enabled")];
    let mut objects = vec![
        secret("good", &chain, &key),
        shared("wide", "eu.shop.example", "*.shop.example", "good"),
        shared("wider", "us.shop.example", "*.shop.example", "good"),
        of_other(ingress("thief", &["eu.shop.example Prefix / far:tls"], &passthrough)),
        of_other(shared("careless", "us.shop.example", "us.shop.example", "missing")),
        of_other(ingress("login", &["eu.shop.example Prefix /login far"], &[("loadbalancer-mode", "shared")])),
        of_other(secret("unfit", &chain, &other_key)),
        of_other(shared("unfit", "unfit.example", "unfit.example", "unfit")),
    ];
    let file = Objects::new(cluster, "tenants", &objects)?;
    let ip = addresses(cluster, "kube-system/cilium-ingress", false, 3)?.balancer.context("it has one")?.ip();
    let asks = |host: &str, path: &str| {
        let ca = authority_file(folder.path());
        let curl = format!("curl -sSf -m 3 --noproxy '*' --cacert {} --resolve {host}:443:{ip}", ca.display());
        wait_until(&format!("{host} answers"), SETTLE * 2, || {
            cluster.outside.run(&format!("{curl} https://{host}{path}"))
        })
    };
    let answers = |host| asks(host, "/");
    answers("eu.shop.example")?;
    answers("us.shop.example")?;
    cluster.shows("statedb show alarms", "Ingress other/thief: eu.shop.example belongs to the Ingress demo/wide")?;
    let login = asks("eu.shop.example", "/login")?;
    ensure!(login.starts_with("near"), "another namespace has taken a path: {login}");
    cluster.shows("statedb show alarms", "cannot use the Secret other/unfit")?;
    objects.push(of_other(secret("long", &chain, &[key.clone(), chain.repeat(100)].concat())));
    objects.push(of_other(shared("long", "long.example", "long.example", "long")));
    file.change(&objects)?;
    cluster.shows("statedb show alarms", "cannot use the Secret other/long: its certificate or key has more than")?;
    objects.truncate(objects.len() - 2);
    objects.push(of_other(with_bytes_left_over()?));
    objects.push(of_other(shared("odd", "odd.example", "odd.example", "odd")));
    file.change(&objects)?;
    cluster.shows("statedb show alarms", "cannot use the Secret other/odd, which Envoy refuses")?;
    // Envoy keeps the Secret while its chain drains, and does not refuse it a second time.
    file.change(&objects[..objects.len() - 1])?;
    wait_until("the Ingress is gone", SETTLE, || {
        ensure!(!cluster.causeway("statedb show alarms")?.contains("other/odd"), "its alarm is still there");
        Ok(())
    })?;
    file.change(&objects)?;
    cluster.shows("statedb show alarms", "cannot use the Secret other/odd, which Envoy refuses")?;
    objects.push(of_other(shared("odd-too", "www.odd.example", "www.odd.example", "odd")));
    objects.push(of_other(shared("unfit-too", "www.unfit.example", "www.unfit.example", "unfit")));
    objects.push(shared("new", "new.example", "new.example", "good"));
    file.change(&objects)?;
    answers("new.example")?;

    // Envoy never asked for the routes of a host without its Secret, and every new rule of the node waited 5 s for that.
    let mut waiting = ingress("waiting", &["late.example Prefix / near"], &[]);
    waiting["spec"]["tls"] = json!([{"hosts": ["late.example"], "secretName": "missing"}]);
    file.change(&[waiting])?;
    cluster.shows("envoy config routes", "cilium-ingress-demo-waiting/listener/listener-insecure")?;
    let routes = cluster.causeway("envoy config routes")?;
    ensure!(!routes.contains("cilium-ingress-demo-waiting/listener/listener-secure"), "{routes}");
    Ok(())
}

/// Regression: Envoy refuses the Secret that arrives last, and all listeners lost the good one.
pub(crate) fn that_envoy_refuses_is_not_blamed_on_another_listener(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (chain, key) = Authority::new(folder.path(), vec!["*.shop.example".to_owned()])?.issue("server")?;
    let (chain, key) = (std::fs::read_to_string(chain)?, std::fs::read_to_string(key)?);
    let https = |name: &str, secrets: &[&str]| {
        let secrets: Vec<_> = secrets.iter().map(|name| json!({"name": name})).collect();
        json!({"name": name, "port": 443, "protocol": "HTTPS", "hostname": format!("{name}.shop.example"), "tls": {"certificateRefs": secrets}})
    };
    let (edge, at) = gateway(209, json!([https("careless", &["odd", "wide"]), https("owner", &["wide"])]));
    let all = route("HTTPRoute", "all", ("", ""), json!([rule("/", "far")]));
    let mut objects = [with_bytes_left_over()?, secret("wide", &chain, &key), edge, all];
    let file = Objects::new(cluster, "blame", &objects)?;
    let answers = |name: &str| {
        let (host, ip, ca) = (format!("{name}.shop.example"), at(false, 443).ip(), authority_file(folder.path()));
        let curl = format!("curl -sSf -m 3 --noproxy '*' --cacert {} --resolve {host}:443:{ip}", ca.display());
        wait_until(&format!("{host} answers"), SETTLE * 2, || cluster.outside.run(&format!("{curl} https://{host}/")))
    };
    cluster.shows("statedb show alarms", "which Envoy refuses")?;
    answers("owner")?;
    objects[0] = secret("odd", &chain, &key);
    file.change(&objects)?;
    answers("careless").map(drop)
}

/// Regression: the clusters for the certificates of one namespace's rules made Envoy grow by 560 MiB.
pub(crate) fn that_rules_begin_is_limited(cluster: &Cluster) -> Result<()> {
    const KEYS: usize = 40;
    let folder = tempfile::tempdir()?;
    let (chain, key) = Authority::new(folder.path(), vec!["client.example".to_owned()])?.issue("client")?;
    let chain = std::fs::read_to_string(chain)?;
    let mut many = secret("many", &chain, &std::fs::read_to_string(key)?);
    (0..KEYS).for_each(|number| many["stringData"][number.to_string()] = chain.as_str().into());
    let _file = Objects::new(cluster, "many", &[many])?;
    let rule = |number: usize| {
        let [certificate, authority] = [number / KEYS, number % KEYS].map(|key| key.to_string());
        let tls = json!({"secret": {"namespace": "demo", "name": "many"}, "certificate": certificate, "trustedCA": authority});
        http::allow_at(443, &json!({"originatingTLS": tls, "rules": {"http": [{"path": format!("/{number}")}]}}))
    };
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &Vec::from_iter((0..KEYS * KEYS).map(rule)))])?;
    cluster.shows("statedb show alarms", "some rules or objects of demo serve nothing")
}

/// cilium/cilium#31242 is passthrough beside others, and #35043 one host with two Secrets.
pub(crate) fn is_ended_or_passed_on(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [ours, theirs] = ["ours", "theirs"].map(|name| folder.path().join(name));
    let (certificate, key) = Authority::new(&theirs, vec!["passed.example".to_owned()])?.issue("server")?;
    http::tls::serve(&cluster.far, &certificate, &key)?;
    let issue = |name: &str| {
        let (chain, key) =
            Authority::new(&ours, ["shop.example", "late.example"].map(str::to_owned).into())?.issue("proxy")?;
        anyhow::Ok(secret(name, &std::fs::read_to_string(chain)?, &std::fs::read_to_string(key)?))
    };
    let shared = |name: &str, rule: &str, secret: Option<&str>, more: (&str, &str)| {
        let mut object = ingress(name, &[rule], &[("loadbalancer-mode", "shared"), more]);
        object["spec"]["tls"] =
            secret.map(|name| json!([{"hosts": [rule.split(' ').next()], "secretName": name}])).into();
        object
    };
    let (on, passed) = (("force-https", "enabled"), ("tls-passthrough", "enabled"));
    let _ingresses = Objects::new(
        cluster,
        "tls",
        &[
            shared("a", "shop.example Prefix / near", Some("shop"), on),
            shared("b", "shop.example Prefix /open far", Some("late"), ("force-https", "disabled")),
            // As cert-manager writes it.
            shared("c", "shop.example ImplementationSpecific /.well-known/acme-challenge/1 far", None, on),
            shared("d", "late.example Prefix / far", Some("late"), on),
            shared("e", "broken.example Prefix / far", Some("broken"), on),
            shared("f", "passed.example Prefix / far:tls", None, passed),
        ],
    )?;
    let secrets = Objects::new(cluster, "secrets", &[issue("shop")?, secret("broken", "no certificate", "no key")])?;
    let to = addresses(cluster, "kube-system/cilium-ingress", false, 3)?.balancer.context("it has one")?;
    let says = |authority: &Path, host: &str, wanted: &str| {
        let (ca, ip) = (authority_file(authority), to.ip());
        let curl = format!(
            "curl -sS -m 3 --noproxy '*' -w 'version %{{http_version}}' --cacert {} --resolve {host}:443:{ip}",
            ca.display()
        );
        wait_until(&format!("{host} says {wanted:?}"), SETTLE * 2, || {
            let said = cluster.outside.run(&format!("{curl} https://{host}/ 2>&1 || true"))?;
            ensure!(wanted.split('|').all(|part| said.contains(part)), "{said}");
            Ok(())
        })
    };
    // The client speaks HTTP/2, and the backend only HTTP/1.1.
    says(&ours, "shop.example", "near |x-forwarded-proto: https|version 2")?;
    says(&theirs, "passed.example", "far |version 1.1")?;
    ["late.example", "broken.example", "unknown.example"]
        .iter()
        .try_for_each(|host| says(&ours, host, "curl: (35)"))?;
    cluster.shows("statedb show alarms", "cannot use the Secret demo/broken")?;
    let redirect = gets(&cluster.outside, to, "GET /a?b\nhost: shop.example", "301")?;
    ensure!(header(&redirect.head, "location") == Some("https://shop.example/a?b"), "{redirect:?}");
    for path in ["/open", "/.well-known/acme-challenge/1"] {
        gets(&cluster.outside, to, &format!("GET {path}\nhost: shop.example"), "far")?;
    }
    // cilium/cilium#26988: a Secret that comes after its Ingress. The other one is renewed.
    let mut renewed = [issue("shop")?, Value::Null];
    renewed[1] = renewed[0].clone();
    renewed[1]["metadata"]["name"] = "late".into();
    secrets.change(&renewed)?;
    says(&ours, "late.example", "far ").and_then(|()| says(&ours, "shop.example", "near "))
}
