"""The pinned deployment tools, and the namespaces that keep them off every network."""

import argparse
import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "Cluster"))
from lib import processes, s3
from lib.checks import Checks

CHARTS = ROOT / "Cluster" / "kubernetes"
KUBERNETES = ROOT / ".build" / "kubernetes" / "bin"
TERRAFORM = ROOT / ".build" / "terraform"
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
# In seconds, for anything that only has to happen eventually.
PATIENCE = 240
# The directory of spined and spinectl for each image tag. Set by `begin`.
IMAGES = {}


def begin(title, *needed):
    """Restarts the script in its own network, mount and PID namespaces, so that nothing it starts can outlive it.

    Returns the checks and the directory of spined and spinectl. Skips the script if it lacks a tool or the privilege.
    """
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    parser.add_argument("--released", type=Path, help="the programs of release 0.2.0, for the upgrade of a Helm release")
    arguments = parser.parse_args()
    binaries = arguments.bin.resolve()
    IMAGES.update(test=binaries, released=(arguments.released or binaries).resolve())
    checks = Checks(title)
    if os.getpid() != 1:
        missing = [str(path) for path in needed if not path.exists()]
        if missing:
            checks.skip(title, f"{', '.join(missing)} not installed; `Cluster/run test` does that with micromamba")
        elif subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode != 0:
            checks.skip(title, "namespaces need root")
        else:
            command = ["setpriv", "--pdeathsig", "KILL", *UNSHARE, sys.executable, *sys.argv]
            os.execvp(command[0], command)
        checks.finish()
    for name in list(os.environ):
        if name.startswith(("AWS_", "KUBE", "HELM_", "TF_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(s3.ISOLATED, AWS_ACCESS_KEY_ID="dummy", AWS_SECRET_ACCESS_KEY="dummy", KUBECONFIG=os.devnull,
                      PATH=f"{KUBERNETES}:{TERRAFORM / 'bin'}:{os.environ['PATH']}")
    processes.exit_on_signals()
    run("ip", "link", "set", "lo", "up")
    return checks, binaries


def attempt(*words, **options):
    return subprocess.run([str(word) for word in words], capture_output=True, text=True, check=False,
                          timeout=600, **options)


def run(*words, **options):
    """The output of a command that must succeed."""
    done = attempt(*words, **options)
    assert done.returncode == 0, f"{' '.join(map(str, words))}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def refusal(*words, **options):
    """The output of a command that must fail."""
    done = attempt(*words, **options)
    assert done.returncode != 0, f"{' '.join(map(str, words))} succeeded"
    return done.stdout + done.stderr


def wait(what, condition, patience=1):
    return processes.wait_until(what, condition, patience * PATIENCE, 1)
