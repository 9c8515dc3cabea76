//! Reaches an `https` provider through the proxy in `HTTPS_PROXY`. The proxy only relays the TLS
//! connection, so it sees neither the key nor a request. No message shows the proxy's password.

use std::convert::Infallible;

use billing_env::{BoxFuture, BoxIo, Net};
use futures::TryFutureExt;
use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use tower::ServiceExt;

use crate::endpoint::Endpoint;

/// An HTTP proxy that opens tunnels to one provider with `CONNECT`.
pub struct HttpsProxy {
    /// `host:port`.
    pub address: String,
    uri: Uri,
    authorization: Option<HeaderValue>,
    provider: Uri,
}

/// `HTTPS_PROXY` is malformed. The error does not repeat the value, which may have a password.
#[derive(Debug, thiserror::Error)]
#[error(
    "HTTPS_PROXY is not of the form http://[USER:PASSWORD@]HOST:PORT, with special characters percent-encoded"
)]
struct UnusableProxy;

impl HttpsProxy {
    /// Returns the proxy in `HTTPS_PROXY` or `https_proxy`. None: connect directly, because there
    /// is no proxy, `NO_PROXY` lists the provider, or the provider uses plain HTTP or runs on this
    /// machine. A malformed value gives a warning and None.
    pub fn from_environment(provider: &Endpoint) -> Option<HttpsProxy> {
        let variable = |names: [&str; 2]| {
            names
                .into_iter()
                .flat_map(std::env::var)
                .find(|value| !value.is_empty())
                .unwrap_or_default()
        };
        let proxy = variable(["HTTPS_PROXY", "https_proxy"]);
        let exceptions = variable(["NO_PROXY", "no_proxy"]);
        match HttpsProxy::new(provider, &proxy, &exceptions) {
            Ok(proxy) => proxy.inspect(|proxy| {
                tracing::info!(proxy = %proxy.address, "connecting to the provider through HTTPS_PROXY");
            }),
            // The variable may be meant for other programs, and earlier releases ignored it.
            Err(error) => {
                tracing::warn!("{error}; connecting to the provider directly");
                None
            }
        }
    }

    fn new(
        provider: &Endpoint,
        proxy: &str,
        exceptions: &str,
    ) -> Result<Option<HttpsProxy>, UnusableProxy> {
        if proxy.is_empty() || !provider.tls || provider.is_loopback() {
            return Ok(None);
        }
        let url = format!("https://{}", provider.address());
        let provider: Uri = url.parse().map_err(|_| UnusableProxy)?;
        let matcher = || Matcher::builder().https(proxy.trim());
        // The matcher skips a value that it cannot read, so first ask it without the exceptions.
        let found = matcher()
            .build_lossy()
            .intercept(&provider)
            .ok_or(UnusableProxy)?;
        if matcher()
            .no(exceptions)
            .build_lossy()
            .intercept(&provider)
            .is_none()
        {
            return Ok(None);
        }
        // After an unescaped `/` or `@`, a part of the password would pass for the host.
        let credentials = usize::from(found.basic_auth().is_some());
        let endpoint = found
            .uri()
            .to_string()
            .parse::<Endpoint>()
            .ok()
            .filter(|endpoint| !endpoint.tls && proxy.matches('@').count() == credentials)
            .ok_or(UnusableProxy)?;
        Ok(Some(HttpsProxy {
            address: endpoint.address(),
            uri: found.uri().clone(),
            authorization: found.basic_auth().cloned(),
            provider,
        }))
    }

    /// Opens a tunnel through the proxy, and returns the stream to the provider. The error says why
    /// there is none.
    pub async fn connect(&self, net: &dyn Net) -> Result<BoxIo, String> {
        let stream = net
            .connect(&self.address)
            .await
            .map_err(|error| error.to_string())?;
        let tunnel = self.open_tunnel(stream).await;
        tunnel.map(TokioIo::into_inner)
    }

    /// Sends `CONNECT` on the stream. The future is boxed, because the compiler cannot prove that a
    /// task which holds the connector across an `await` is `Send`.
    fn open_tunnel(&self, stream: BoxIo) -> BoxFuture<'static, Result<TokioIo<BoxIo>, String>> {
        let mut stream = Some(stream);
        let connector = tower::service_fn(move |_: Uri| {
            let stream = stream.take().expect("`oneshot` makes one call");
            std::future::ready(Ok::<_, Infallible>(TokioIo::new(stream)))
        });
        let mut tunnel = Tunnel::new(self.uri.clone(), connector);
        if let Some(authorization) = &self.authorization {
            tunnel = tunnel.with_auth(authorization.clone());
        }
        let opened = tunnel.oneshot(self.provider.clone());
        Box::pin(opened.map_err(|error| error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROVIDER: &str = "https://api.pay.example";

    fn route(provider: &str, proxy: &str, exceptions: &str) -> String {
        match HttpsProxy::new(&provider.parse().expect("a URL"), proxy, exceptions) {
            Ok(Some(proxy)) => proxy.address,
            Ok(None) => "direct".to_owned(),
            Err(UnusableProxy) => "unusable".to_owned(),
        }
    }

    #[test]
    fn only_https_to_another_machine_goes_through_the_proxy() {
        for (provider, exceptions, expected) in [
            (PROVIDER, "", "proxy:3128"),
            (PROVIDER, "example.com,ay.example", "proxy:3128"),
            (PROVIDER, "example.com, .pay.example", "direct"),
            (PROVIDER, "*", "direct"),
            ("https://10.1.2.3", "10.0.0.0/8", "direct"),
            ("http://pay.example", "", "direct"),
            ("https://localhost:7301", "", "direct"),
            ("https://[::1]:7301", "", "direct"),
        ] {
            let seen = route(provider, "http://proxy:3128", exceptions);
            assert_eq!(seen, expected, "{provider} except {exceptions}");
        }
    }

    #[test]
    fn no_part_of_a_password_is_taken_for_the_proxys_address() {
        for (proxy, expected) in [
            ("", "direct"),
            ("proxy:3128", "proxy:3128"),
            ("http://proxy/", "proxy:80"),
            ("http://ana:p%40ss@proxy:3128", "proxy:3128"),
            ("http://ana:123/456@proxy:3128", "unusable"),
            ("http://ana:p@ss/word@proxy:3128", "unusable"),
            ("http://ana:password", "unusable"),
            ("socks5://proxy:1080", "unusable"),
            ("https://proxy:3128", "unusable"),
            ("not a URL", "unusable"),
        ] {
            assert_eq!(route(PROVIDER, proxy, ""), expected, "{proxy}");
        }
    }
}
