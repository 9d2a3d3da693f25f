//! Pure: the commands that the user types after a call, in an order that keeps the quorum.

use keelstone_lifecycle::plan::{Change, Leaving, Machine, Plan};

use super::files::{store_member, REMOVED_WORKERS};
use crate::host::{AGENT_UNIT, INGRESS_UNIT, SERVER_UNIT};

pub fn next_steps(dir: &str, change: &Change, is_new: bool) -> String {
    let Change { plan, leaving, arriving, returning, .. } = change;
    let mut paragraphs = Vec::new();
    if is_new {
        paragraphs.push(format!(
            "{dir} holds a new cluster. Keep a copy of {dir}/pki with your backups: no Secret can be read without it.\n"
        ));
    }
    if let Some(endpoint) = plan.endpoint.as_ref().filter(|_| is_new && plan.imported.is_some()) {
        paragraphs.push(format!(
            "Kubelets and users know the API as {endpoint}: that address must lead to the new masters.\n"
        ));
    }
    if plan.masters.len().is_multiple_of(2) {
        let count = plan.masters.len();
        paragraphs.push(format!("{count} masters survive no more losses than {}: add or remove one.\n", count - 1));
    }
    paragraphs.extend(leaving.iter().map(|leaving| leave(dir, plan, leaving)));
    paragraphs.extend(returning.iter().map(|name| {
        format!(
            "{name} is the name of a removed worker. This command admits it, and the old machine's keys too; if somebody else\n\
             may have those, remove {name} again and choose another name:\n\n  {}\n",
            apply_removed(dir)
        )
    }));
    paragraphs.push(format!(
        "Each machine has a folder in {dir}. Put the program `keelstone` into each, or install its package there, and install\n\
         one after the other:\n"
    ));
    let mut others = plan.machines();
    others.retain(|machine| !arriving.contains(machine));
    // While a replaced master is away, the restart of another one can cost the quorum.
    if !arriving.is_empty() {
        paragraphs.push(installs(dir, arriving));
        paragraphs.push("Only when that has succeeded, and only if masters or settings have changed:\n".to_owned());
    }
    paragraphs.push(installs(dir, &others));
    paragraphs.push(format!("Then: kubectl --kubeconfig {dir}/kubeconfig get nodes\n"));
    paragraphs.join("\n")
}

fn installs(dir: &str, machines: &[Machine]) -> String {
    let install = |Machine { name, address }: &Machine| {
        format!("  scp -r {dir}/{name} root@{address}: && ssh root@{address} {name}/install\n")
    };
    machines.iter().map(install).collect()
}

fn apply_removed(dir: &str) -> String {
    format!("kubectl --kubeconfig {dir}/kubeconfig apply -f {dir}/{REMOVED_WORKERS}")
}

fn leave(dir: &str, plan: &Plan, leaving: &Leaving) -> String {
    let Machine { name, address } = leaving.machine();
    let stop = |unit: &str| format!("ssh root@{address} systemctl disable --now {unit}");
    // A reset would also take away the machine's other role.
    let reset = plan.machines().iter().all(|other| other.address != *address);
    let reset = reset.then(|| format!("ssh root@{address} keelstone reset"));
    let steps = match leaving {
        Leaving::Master(_) => {
            let store = store_member(plan.masters.iter(), &format!("{dir}/pki"));
            vec![format!("{store} \\\n    remove {name}"), reset.unwrap_or_else(|| stop(SERVER_UNIT))]
        }
        Leaving::Worker(_) => {
            let kubectl = format!("kubectl --kubeconfig {dir}/kubeconfig");
            let mut steps = vec![format!("{kubectl} drain {name} --ignore-daemonsets --delete-emptydir-data")];
            let ingress =
                (plan.ingress && reset.is_none()).then(|| format!("{}    # if it has one", stop(INGRESS_UNIT)));
            steps.push(reset.unwrap_or_else(|| stop(AGENT_UNIT)));
            steps.extend(ingress);
            steps.extend([apply_removed(dir), format!("{kubectl} delete node {name}")]);
            steps
        }
    };
    format!(
        "{name} leaves the cluster (of a machine that is lost, nothing can be drained or stopped):\n\n  {}\n",
        steps.join("\n  ")
    )
}
