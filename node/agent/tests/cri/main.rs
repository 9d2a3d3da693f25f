//! The `cri` runtime with a real containerd: its own folders, socket, cgroup and network namespace. Where
//! containers cannot run (not root, no containerd) each test says so and passes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // starts real processes

mod agent;
mod bed;
mod cgroups;
mod confinement;
mod life;
mod logs;
mod metrics;
mod net;
mod registries;
mod starts;
mod streams;
mod users;

use std::time::Duration;

use bed::{Bed, processes_with, read, script, words};
use keelstone_agent::{
    containerd,
    logs::Rotation,
    runtime::{ContainerPhase, ContainerSpec, ContainerState, Mount, Profile, Runtime, RuntimeError, SandboxSpec},
};

const GRACE: Duration = Duration::from_secs(5);

#[tokio::test]
async fn a_pod_runs_in_the_way_that_is_asked_for() {
    let Some(bed) = Bed::new() else { return };
    let with = |name: &str, handler: &str| SandboxSpec { handler: handler.into(), ..bed.sandbox(name) };
    bed.runtime.start_sandbox(&with("known", "runc")).await.unwrap();
    assert!(bed.one("known").await.ready);
    let refused = bed.runtime.start_sandbox(&with("unknown", "kata")).await.unwrap_err().to_string();
    assert!(refused.contains("kata"), "{refused}");
}

#[tokio::test]
async fn containers_run_tell_and_end() {
    let Some(bed) = Bed::new() else { return };
    assert!(bed.runtime.version().await.unwrap().contains("://"));
    let spec = bed.sandbox("web");
    let sandbox = bed.runtime.start_sandbox(&spec).await.unwrap();
    let seen = bed.one("web").await;
    assert!(seen.ready && seen.ip.starts_with("10.97.1."), "{seen:?}");
    assert_eq!((seen.id.as_str(), seen.pod.clone(), seen.attempt), (sandbox.as_str(), spec.pod.clone(), 0));

    let data = bed.dir.path().join("data");
    std::fs::create_dir_all(&data).unwrap();
    std::fs::write(data.join("file"), "from the node").unwrap();
    let container = ContainerSpec {
        env: vec![("GREETING".into(), "hello".into())],
        args: words(&["zero", "one"]),
        working_dir: "/tmp".into(),
        mounts: vec![Mount { host_path: data, container_path: "/data".into(), read_only: true, ..Mount::default() }],
        ..script(
            "main",
            "trap 'exit 7' TERM; echo $GREETING $1 $(pwd); cat /data/file >&2; hostname; while :; do sleep 0.1; done",
        )
    };
    let id = bed.runtime.start_container(&sandbox, &spec, &container).await.unwrap();
    assert!(id.starts_with("containerd://"));
    let running = bed.until(&id, |c| c.phase == ContainerPhase::Running).await;
    assert!(running.started_unix_ns >= running.created_unix_ns && running.created_unix_ns > 0);
    assert_eq!((running.name.as_str(), running.attempt), ("main", 0));
    assert_eq!(running.image, container.image);

    let output = bed.runtime.exec(&id, &words(&["sh", "-c", "touch /data/x; cat /proc/1/comm; exit 3"]), GRACE).await;
    let output = output.unwrap();
    assert_eq!(output.exit_code, 3);
    let text = String::from_utf8_lossy(&output.output).into_owned();
    assert!(text.contains("sh\n") && text.contains("Read-only file system"), "{text}");
    let slow = bed.runtime.exec(&id, &words(&["sleep", "20"]), Duration::from_secs(1)).await;
    assert!(slow.unwrap_err().to_string().contains("timed out"));

    bed.runtime.stop_container(&id, GRACE).await.unwrap();
    let ended = bed.until(&id, |c| !c.is_running()).await;
    assert_eq!(ended.exit_code(), Some(7), "{ended:?}");
    let log = read(&spec.log_dir.join("main/0.log"));
    for (stream, line) in [("stdout", "hello one /tmp"), ("stderr", "from the node"), ("stdout", "web")] {
        assert!(log.lines().any(|l| l.contains(stream) && l.ends_with(line)), "{line} not in:\n{log}");
    }

    // The next run of the same container, which ends by itself.
    let again = ContainerSpec { attempt: 1, log_path: "main/1.log".into(), ..script("main", "exit 42") };
    let second = bed.runtime.start_container(&sandbox, &spec, &again).await.unwrap();
    let ended = bed.until(&second, |c| !c.is_running()).await;
    assert_eq!((ended.exit_code(), ended.attempt), (Some(42), 1));
    assert_eq!(bed.one("web").await.containers.len(), 2);
    bed.runtime.remove_container(&id).await.unwrap();
    bed.runtime.remove_container(&id).await.unwrap();
    assert_eq!(bed.one("web").await.containers.len(), 1);

    bed.runtime.stop_sandbox(&sandbox).await.unwrap();
    let stopped = bed.one("web").await;
    assert!(!stopped.ready && stopped.ip.is_empty());
    bed.runtime.remove_sandbox(&sandbox).await.unwrap();
    bed.runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(bed.runtime.observe().await.unwrap(), []);
    bed.runtime.stop_container(&id, GRACE).await.unwrap();
    let gone = bed.runtime.exec(&id, &words(&["true"]), GRACE).await;
    assert!(matches!(gone, Err(RuntimeError::NotFound(_))), "{gone:?}");
}

#[tokio::test]
async fn limits_and_confinement_hold() {
    let Some(bed) = Bed::new() else { return };
    let spec = bed.sandbox("tight");
    let sandbox = bed.runtime.start_sandbox(&spec).await.unwrap();
    // containerd listens for the kernel's word on memory only once the start has returned; an earlier end is an `Error` to it.
    let hungry =
        ContainerSpec { memory_limit_bytes: 16 << 20, ..script("hungry", "sleep 3; x=a; while :; do x=$x$x; done") };
    let id = bed.runtime.start_container(&sandbox, &spec, &hungry).await.unwrap();
    let killed = |c: &ContainerState| matches!(&c.phase, ContainerPhase::Exited { code: 137, reason, .. } if reason == "OOMKilled");
    bed.until(&id, killed).await;

    let confined = ContainerSpec {
        run_as_user: Some(1234),
        run_as_group: Some(2345),
        supplemental_groups: vec![3456],
        drop_capabilities: words(&["ALL"]),
        no_new_privileges: true,
        read_only_root: true,
        seccomp: Profile::RuntimeDefault,
        run_as_non_root: true,
        ..script("confined", "id; grep -E 'CapEff|NoNewPrivs|Seccomp:' /proc/self/status; touch /x || echo no write")
    };
    let id = bed.runtime.start_container(&sandbox, &spec, &confined).await.unwrap();
    bed.until(&id, |c| c.exit_code() == Some(0)).await;
    let log = read(&spec.log_dir.join("confined/0.log"));
    for expected in
        ["uid=1234", "gid=2345", "3456", "CapEff:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2", "no write"]
    {
        assert!(log.contains(expected), "{expected} not in:\n{log}");
    }

    let root = ContainerSpec { run_as_non_root: true, ..script("root", "id") };
    let refused = bed.runtime.start_container(&sandbox, &spec, &root).await.unwrap_err();
    assert!(refused.to_string().ends_with("container has runAsNonRoot and image will run as root"), "{refused}");
    let absent = ContainerSpec { image: "absent.invalid/none:1".into(), ..script("absent", "true") };
    let refused = bed.runtime.start_container(&sandbox, &spec, &absent).await;
    assert!(matches!(refused, Err(RuntimeError::Image { reason: "ErrImagePull", .. })), "{refused:?}");
    // A start that failed is a run that has ended.
    for attempt in 0..2 {
        let wrong = ContainerSpec { attempt, command: words(&["/no/such/program"]), ..script("wrong", "") };
        let error = bed.runtime.start_container(&sandbox, &spec, &wrong).await.unwrap_err().to_string();
        assert!(error.contains("no such file"), "{error}");
    }
    let runs = bed.one("tight").await.containers.into_iter().filter(|c| c.name == "wrong");
    assert_eq!(runs.map(|run| run.exit_code()).collect::<Vec<_>>(), [Some(128); 2]);
}

#[tokio::test]
async fn a_renamed_log_is_followed_by_a_new_one() {
    let Some(bed) = Bed::new() else { return };
    let spec = bed.sandbox("talks");
    let sandbox = bed.runtime.start_sandbox(&spec).await.unwrap();
    let talks = script("talks", "n=0; while :; do n=$((n+1)); echo line $n; sleep 0.05; done");
    let id = bed.runtime.start_container(&sandbox, &spec, &talks).await.unwrap();
    let log = spec.log_dir.join("talks/0.log");
    let begun = async {
        while !log.exists() || !read(&log).contains("line 2") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(GRACE, begun).await.unwrap();
    let rotation = Rotation { bytes_max: 10, files_max: 5 };
    let renamed = rotation.rename(&log, Default::default()).unwrap().unwrap();
    bed.runtime.reopen_log(&id).await.unwrap();
    tokio::time::sleep(Duration::from_millis(200)).await;
    bed.runtime.stop_container(&id, Duration::ZERO).await.unwrap();
    // No line is lost, none is in both.
    let text = format!("{}{}", read(&renamed), read(&log));
    let numbers: Vec<usize> = text.lines().filter_map(|l| l.rsplit(' ').next()?.parse().ok()).collect();
    assert_eq!(numbers, (1..=numbers.len()).collect::<Vec<_>>());
    assert!(!read(&log).is_empty());
}

#[tokio::test]
async fn a_shim_that_containerd_has_abandoned_is_killed() {
    let Some(mut bed) = Bed::new() else { return };
    let mut sandboxes = Vec::new();
    // Only containerd 1 keeps the address of a shim's socket in this file.
    for (name, is_abandoned) in [("abandoned", bed::is_containerd_1()), ("normal", false)] {
        let spec = bed.sandbox(name);
        let sandbox = bed.runtime.start_sandbox(&spec).await.unwrap();
        if is_abandoned {
            // As containerd does when the shim is slow to accept a connection.
            let task =
                bed.containerd.socket().with_file_name("state/io.containerd.runtime.v2.task/k8s.io").join(&sandbox);
            std::fs::remove_file(read(&task.join("address")).trim_start_matches("unix://")).unwrap();
        }
        let container = bed.runtime.start_container(&sandbox, &spec, &script("main", "sleep 1011")).await.unwrap();
        sandboxes.push((sandbox, container, is_abandoned));
    }
    bed.kill();
    bed.start();
    for (sandbox, container, is_abandoned) in sandboxes {
        bed.until(&container, |_| true).await;
        bed.runtime.remove_sandbox(&sandbox).await.unwrap();
        assert_eq!(containerd::kill_abandoned_shim(&sandbox), is_abandoned);
        assert_eq!(processes_with(&sandbox), [""; 0]);
    }
}

#[tokio::test]
async fn containers_outlive_containerd() {
    let Some(mut bed) = Bed::new() else { return };
    let spec = bed.sandbox("steady");
    let sandbox = bed.runtime.start_sandbox(&spec).await.unwrap();
    let id = bed.runtime.start_container(&sandbox, &spec, &script("steady", "sleep 1001")).await.unwrap();
    let brief = script("brief", "sleep 1; exit 9");
    let brief = bed.runtime.start_container(&sandbox, &spec, &brief).await.unwrap();
    let before = bed.until(&id, |c| c.phase == ContainerPhase::Running).await;

    bed.kill();
    let down = bed.runtime.observe().await.unwrap_err();
    assert!(matches!(down, RuntimeError::Unavailable(_)), "{down:?}");
    assert!(!processes_with("sleep 1001").is_empty(), "the container died with containerd");
    tokio::time::sleep(Duration::from_millis(1200)).await;
    bed.start();
    // The old connection is made anew, and an agent that starts sees the same.
    assert_eq!(bed.until(&id, |c| c.is_running()).await, before);
    let fresh = bed.fresh_runtime().observe().await.unwrap();
    assert_eq!(fresh, bed.runtime.observe().await.unwrap());
    assert!(fresh[0].ready && !fresh[0].ip.is_empty());
    // A container that ended meanwhile is known with its exit code; containerd 2 has lost the code, and says 255.
    let exit_code = if bed::is_containerd_1() { 9 } else { 255 };
    assert_eq!(bed.until(&brief, |c| !c.is_running()).await.exit_code(), Some(exit_code));

    // A start that is repeated, because its answer was lost, finds what the first one made.
    assert_eq!(bed.runtime.start_sandbox(&spec).await.unwrap(), sandbox);
    let repeated = bed.runtime.start_container(&sandbox, &spec, &script("steady", "sleep 1001")).await.unwrap();
    assert_eq!(repeated, id);
    // The name of a sandbox that is down is freed.
    bed.runtime.stop_sandbox(&sandbox).await.unwrap();
    let again = bed.runtime.start_sandbox(&spec).await.unwrap();
    assert_ne!(again, sandbox);
    let all = bed.runtime.observe().await.unwrap();
    assert_eq!(all.iter().map(|s| s.id.as_str()).collect::<Vec<_>>(), [again.as_str()]);
}

#[tokio::test]
async fn a_lost_worker_leaves_nothing() {
    let Some(mut bed) = Bed::new() else { return };
    let spec = bed.sandbox("lost");
    let sandbox = bed.runtime.start_sandbox(&spec).await.unwrap();
    let id = bed.runtime.start_container(&sandbox, &spec, &script("lost", "sleep 1002")).await.unwrap();
    let socket = bed.containerd.socket().display().to_string();
    let run_dir = bed.containerd.socket().parent().unwrap().to_owned();
    let cgroup = bed.containerd.cgroup_parent();
    assert!(!processes_with(&socket).is_empty());

    bed.lose();
    assert_eq!(processes_with("sleep 1002"), Vec::<String>::new());
    assert_eq!(processes_with(&socket), Vec::<String>::new());
    // It returns: what ran is known as ended, and can be forgotten.
    bed.start();
    bed.until(&id, |c| !c.is_running()).await;
    assert!(!bed.one("lost").await.ready);
    let next = bed.runtime.start_sandbox(&SandboxSpec { attempt: 1, ..spec.clone() }).await;
    let next = next.unwrap();
    bed.runtime.remove_sandbox(&sandbox).await.unwrap();
    bed.runtime.start_container(&next, &spec, &script("lost", "sleep 1003")).await.unwrap();

    bed.lose();
    bed.clean();
    assert!(!run_dir.exists(), "{} is left", run_dir.display());
    let mounts = read("/proc/self/mounts".as_ref());
    assert!(!mounts.contains(&run_dir.display().to_string()), "{mounts}");
    let cgroup = cgroup.trim_start_matches('/');
    for controller in ["memory", "cpu", "pids", "systemd", "."] {
        let left = std::path::Path::new("/sys/fs/cgroup").join(controller).join(cgroup);
        assert!(!left.exists(), "{} is left", left.display());
    }
}
