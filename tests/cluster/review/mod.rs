//! Tests of the review of changes: one table of cases for all routes, and what only one route does.

mod commands;
mod routes;
