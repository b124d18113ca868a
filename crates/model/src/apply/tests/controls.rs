//! Tests of controls and exceptions.
