//! Tests of the projection and the fold.
