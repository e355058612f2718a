//! Generates the services of etcd and gRPC health checking. etcd's messages are in the `consensus` crate, since its log
//! stores them unchanged.

fn main() -> std::io::Result<()> {
    let etcd = "../../shared/consensus/proto";
    println!("cargo:rerun-if-changed=proto");
    println!("cargo:rerun-if-changed={etcd}");
    tonic_prost_build::configure()
        .bytes(".")
        .file_descriptor_set_path(
            std::path::PathBuf::from(std::env::var_os("OUT_DIR").unwrap_or_default()).join("api.bin"),
        )
        .extern_path(".etcdserverpb", "::consensus::api::etcdserverpb")
        .extern_path(".mvccpb", "::consensus::api::mvccpb")
        .extern_path(".authpb", "::consensus::api::authpb")
        .compile_protos(
            &["proto/services.proto", "proto/election.proto", "proto/lock.proto", "proto/health.proto"],
            &["proto", etcd],
        )
}
