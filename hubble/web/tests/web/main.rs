//! The page's server over a fake relay: asked directly, and by the page in Chromium.

#[cfg(test)]
mod browser;
#[cfg(test)]
mod fake;
#[cfg(test)]
mod requests;
