//! The arguments and entry point of each command.

pub mod check;
pub mod demo;
pub mod dev;
