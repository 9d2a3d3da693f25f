//! Pure: the commands that the user types after a call, in an order that keeps the quorum.

use keelstone_lifecycle::{
    JOIN_PORT,
    layout::RECOVERY_KEY,
    plan::{Change, Leaving, Machine},
};

use super::files::{REMOVED_WORKERS, store_member};
use crate::host::{AGENT_UNIT, INGRESS_UNIT, SERVER_UNIT};

/// For the first call on a directory of 0.2.0 or earlier.
pub fn adoption(dir: &str) -> String {
    format!(
        "Install every machine again, the masters first and with port {JOIN_PORT} open: the cluster then renews its\n\
         certificates and takes backups automatically.\n\
         Copy {dir}/pki/{RECOVERY_KEY} to a safe place: no backup can be restored without it.\n"
    )
}

pub fn next_steps(dir: &str, change: &Change, is_new: bool) -> String {
    let Change { plan, leaving, arriving, returning, .. } = change;
    let mut paragraphs = Vec::new();
    if is_new {
        paragraphs.push(format!(
            "{dir} holds a new cluster. Keep a copy of {dir}/pki in a safe place: no backup can be restored without it.\n"
        ));
    }
    if let Some(endpoint) = plan.endpoint.as_ref().filter(|_| is_new && plan.imported.is_some()) {
        paragraphs.push(format!(
            "Kubelets and users reach the API at {endpoint}: that address must route to the new masters.\n"
        ));
    }
    if plan.masters.len().is_multiple_of(2) {
        let count = plan.masters.len();
        paragraphs.push(format!(
            "Warning: {count} masters tolerate no more failures than {}. Add or remove a master.\n",
            count - 1
        ));
    }
    paragraphs.extend(leaving.iter().map(|leaving| leave(dir, change, leaving)));
    paragraphs.extend(returning.iter().map(|name| {
        format!(
            "{name} is the name of a removed worker. This command readmits the name, and with it the old \
             keys. If those\n\
             may be compromised, remove {name} again and choose another name:\n\n  {}\n",
            apply_removed(dir)
        )
    }));
    paragraphs.push(format!(
        "Each machine has a directory in {dir}. Copy the `keelstone` binary into each directory, or install \
         the package\n\
         on each machine. Then install the machines one at a time:\n"
    ));
    let mut others = plan.machines();
    others.retain(|machine| !arriving.contains(machine));
    // While a replaced master is away, the restart of another one can cost the quorum.
    if !arriving.is_empty() {
        paragraphs.push(installs(dir, arriving));
        paragraphs.push(
            "After that succeeds, reinstall the others if settings have changed or an earlier \
             release installed them:\n"
                .to_owned(),
        );
    }
    paragraphs.push(installs(dir, &others));
    paragraphs.push(format!("Then: kubectl --kubeconfig {dir}/kubeconfig get nodes\n"));
    paragraphs.join("\n")
}

fn installs(dir: &str, machines: &[Machine]) -> String {
    let install = |Machine { name, address, .. }: &Machine| {
        format!("  scp -r {dir}/{name} root@{address}: && ssh root@{address} {name}/install\n")
    };
    machines.iter().map(install).collect()
}

fn apply_removed(dir: &str) -> String {
    format!("kubectl --kubeconfig {dir}/kubeconfig apply -f {dir}/{REMOVED_WORKERS}")
}

fn leave(dir: &str, Change { plan, arriving, .. }: &Change, leaving: &Leaving) -> String {
    let Machine { name, address, .. } = leaving.machine();
    let kubectl = format!("kubectl --kubeconfig {dir}/kubeconfig");
    let stop = |unit: &str| format!("ssh root@{address} systemctl disable --now {unit}");
    // A reset would also take away the machine's other role.
    let reset = plan.machines().iter().all(|other| other.address != *address);
    let reset = reset.then(|| format!("ssh root@{address} keelstone reset"));
    let master = plan.masters.iter().find(|master| !arriving.contains(master)).unwrap_or(&plan.masters[0]);
    let remove = format!("ssh root@{} keelstone remove {name}", master.address);
    let (steps, without_record) = if matches!(leaving, Leaving::Master(_)) {
        let store = store_member(plan.masters.iter(), &format!("{dir}/pki"));
        (vec![remove, reset.unwrap_or_else(|| stop(SERVER_UNIT))], vec![format!("{store} \\\n    remove {name}")])
    } else {
        let ingress = (plan.ingress && reset.is_none()).then(|| format!("{}    # if it has one", stop(INGRESS_UNIT)));
        let drain = format!("{kubectl} drain {name} --ignore-daemonsets --delete-emptydir-data");
        let steps = [drain, remove, reset.unwrap_or_else(|| stop(AGENT_UNIT))].into_iter().chain(ingress);
        (steps.collect(), vec![apply_removed(dir), format!("{kubectl} delete node {name}")])
    };
    format!(
        "To remove {name} from the cluster (if the machine is lost, skip draining and stopping it):\n\n  {}\n\n\
         If the masters were last installed by a script of release 0.2.0 or earlier, use this instead of \
         `keelstone remove`:\n\n  {}\n",
        steps.join("\n  "),
        without_record.join("\n  ")
    )
}
