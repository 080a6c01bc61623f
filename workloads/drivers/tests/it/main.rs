//! Tests of the program against servers that the tests start. Runs on real stores are in `workloads/tests/it`.

mod grpc;
mod kvnode_proto;
mod process;
mod sql;
mod tls;
