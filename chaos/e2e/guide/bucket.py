"""An S3 server for the masters' backups."""

import json
import subprocess
from pathlib import Path

from machines import BED, Machine, eventually, run

S3_ID, S3_SECRET = "backup", "a-secret-of-the-test"


def start_s3() -> None:
    """SeaweedFS, on the administrator's machine. It ends with the bed."""
    keys = [{"accessKey": S3_ID, "secretKey": S3_SECRET}]
    user = {"name": "backup", "credentials": keys, "actions": ["Admin", "Read", "Write", "List"]}
    Path("s3.json").write_text(json.dumps({"identities": [user]}))
    # Its sockets have fixed names in /tmp. Its folder stays in reach as the working one.
    server = (
        "mount -t tmpfs tmp /tmp && mkdir s3 && exec /proc/self/fd/0 server -dir /proc/self/cwd/s3 -ip 127.0.0.1"
        " -master.peers none -master.volumeSizeLimitMB 256 -volume.max 100 -s3 -s3.ip.bind 10.0.0.1"
        " -s3.port.iceberg 0 -s3.config /proc/self/cwd/s3.json"
    )
    with (BED / "shared/weed").open() as program, (BED / "s3.log").open("w") as log:
        subprocess.Popen(["unshare", "--mount", "sh", "-c", server], stdin=program, stdout=log, stderr=log)
    eventually("the S3 server listens", lambda: run("ss -Hltn sport = 8333").out)


def configure_s3(master: Machine, config: str) -> None:
    """Writes the configuration file, and the credentials that it names."""
    directory = master.path("/etc/keelstone")
    directory.mkdir(exist_ok=True)
    (directory / "config.yaml").write_text(config)
    credentials = f"[default]\naws_access_key_id = {S3_ID}\naws_secret_access_key = {S3_SECRET}\n"
    (directory / "s3.credentials").write_text(credentials)
