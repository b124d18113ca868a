//! The console's pages.

pub(crate) mod attention;
pub(crate) mod home;
pub(crate) mod search;

pub(crate) mod propagation;

pub(crate) mod create;
pub(crate) mod credentials;
pub(crate) mod deletion;
pub(crate) mod entity;
mod inherited;
pub(crate) mod list;
mod listing;
mod machine;
pub(crate) mod quarantine;
pub(crate) mod suggestions;
pub(crate) mod switch_link;
pub(crate) mod user_security;
pub(crate) mod user_status;

pub(crate) mod editor;
pub(crate) mod policy;
pub(crate) mod resources;
pub(crate) mod services;
pub(crate) mod simulator;
pub(crate) mod storage;
pub(crate) mod who_can;

pub(crate) mod instance_profiles;
pub(crate) mod password_policy;
pub(crate) mod providers;
pub(crate) mod sign_in_settings;

pub(crate) mod compliance;
pub(crate) mod controls;
pub(crate) mod exceptions;
pub(crate) mod reviews;

pub(crate) mod report;

pub(crate) mod accounts;
pub(crate) mod audit;
pub(crate) mod cluster;
pub(crate) mod development;
pub(crate) mod organization;
