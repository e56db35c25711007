//! The integration tests of the whole system. They are one binary: see `it/`.
