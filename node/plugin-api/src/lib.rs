//! The wire contracts between a node and its plug-ins: how they register, how storage drivers give volumes, and how device
//! plug-ins, and drivers of claimed devices, give devices. Messages and services are made from our own `.proto` texts, which have the contracts' names and
//! numbers; what the node does not use is left out there and skipped by the decoder.

pub mod volume;

/// `csi.v1`: the Container Storage Interface.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod csi {
    tonic::include_proto!("csi.v1");
}

/// `pluginregistration`: what a plug-in says of itself at its socket, and what it is answered.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod registration {
    tonic::include_proto!("pluginregistration");
}

/// `v1beta1`: device plug-ins.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod device {
    tonic::include_proto!("v1beta1");
}

/// `dra.v1`: drivers of devices that pods claim.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod dra {
    tonic::include_proto!("k8s.io.kubelet.pkg.apis.dra.v1");
}

/// `v1`: the health of those devices.
#[allow(missing_docs, clippy::all, clippy::pedantic)]
pub mod dra_health {
    tonic::include_proto!("v1");
}
