//! The commands that look for what is wrong. None of them changes anything.

pub mod bugtool;
pub mod cluster_status;
pub mod doctor;
pub mod preflight;
pub mod troubleshoot;
