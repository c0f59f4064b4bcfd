"""The Terraform module under OpenTofu with a mocked provider, and its rendered user data on stand-in instances."""

import json
import os
import shutil
from pathlib import Path

from Deployment.tools import ROOT, TERRAFORM, attempt, begin, processes, run

# isort: split
from Deployment.user_data import check_user_data

SHARED_END = "# End of the settings that the Python test shares."
# Every input that the instances depend on has a new value.
CHANGED = """
  variables {
    ami           = "ami-00000000000000002"
    instance_type = "m7i.2xlarge"
    settings      = { auto-compaction-retention = "72h" }
  }"""
LIFE = f"""
run "create" {{
  variables {{ bootstrap = true }}
}}
run "change" {{
  command = plan
  {CHANGED}
}}
run "grow" {{
  command = plan
  variables {{
    storage_members = ["s1"]
    new_disk        = "s1"
    restore_from    = {{ bucket = "old-backups" }}
  }}
}}
run "replace" {{
  command = plan
  plan_options {{ replace = [aws_instance.member["n2"]] }}
  {CHANGED}
}}
"""


def prepare(folder):
    """Copies the module, and initialises it from a mirror that has only the installed provider."""
    for name in ("terraform", "iam"):
        shutil.copytree(ROOT / "Cluster" / name, folder / name, ignore=shutil.ignore_patterns(".terraform*"))
    for build in TERRAFORM.glob("plugins/*/hashicorp/aws/*/*"):
        link = folder / "mirror" / "registry.opentofu.org" / Path(*build.parts[-4:])
        link.parent.mkdir(parents=True)
        link.symlink_to(build)
    (folder / "tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{folder}/mirror" }}\n}}\n')
    os.environ.update(TF_CLI_CONFIG_FILE=str(folder / "tofurc"), HOME=str(folder))
    os.chdir(folder / "terraform")
    run("tofu", "init", "-no-color")


def run_life():
    """The events of `tofu test` for LIFE, by run and type."""
    settings = Path("tests/module.tftest.hcl").read_text().partition(SHARED_END)[0]
    Path("tests/life.tftest.hcl").write_text(settings + LIFE)
    done = attempt("tofu", "test", "-json", "-verbose", "-filter=tests/life.tftest.hcl")
    return [event for event in map(json.loads, done.stdout.splitlines()) if "type" in event]


def result(events, name, kind):
    found = [event[kind] for event in events if event.get("@testrun") == name and event["type"] == kind]
    assert found, [event.get("diagnostic") for event in events if event["type"] == "diagnostic"]
    return found[0]


def changes(events, name):
    return {item["address"]: item["change"] for item in result(events, name, "test_plan")["resource_changes"]
            if item["change"]["actions"] != ["no-op"]}


def main():
    checks, binaries = begin("terraform", TERRAFORM / "bin" / "tofu", Path("/usr/bin/aws"))
    with processes.scratch() as scratch:
        folder = Path(scratch)
        prepare(folder)
        for words in (["fmt", "-check", "-diff", "-recursive"], ["validate"], ["test"]):
            with checks.check(f"tofu {words[0]}"):
                output = run("tofu", *words, "-no-color")
                assert "Warning" not in output and (words != ["test"] or "9 passed, 0 failed" in output), output

        events = run_life()
        resources = result(events, "create", "test_state")["values"]["root_module"]["resources"]
        with checks.check("there is no gateway or public address, and only the backup resources use the backup account"):
            kinds = {item["type"] for item in resources}
            assert not [kind for kind in kinds if "gateway" in kind or "eip" in kind or "secret_version" in kind], kinds
            declared = Path("backup.tf").read_text()
            assert declared.count("\nresource ") + declared.count("\ndata ") == declared.count("provider = aws.backup")

        with checks.check("a new image, instance type and configuration change no resource"):
            assert changes(events, "change") == {}, changes(events, "change").keys()

        with checks.check("adding a storage member and a recovery host changes only two policies of what exists"):
            updated = {name: change["actions"] for name, change in changes(events, "grow").items()
                       if change["actions"] != ["create"]}
            assert updated.keys() <= {"aws_s3_bucket_policy.backup", "aws_vpc_endpoint.s3"}, updated
            assert all(actions == ["update"] for actions in updated.values()), updated

        with checks.check("-replace gives one member the new settings, and keeps its volume and interface"):
            planned = changes(events, "replace")
            # The mock gives the new instance its old ID, so the attachment may appear unchanged.
            assert planned.keys() <= {'aws_instance.member["n2"]', 'aws_volume_attachment.data["n2"]'}, planned.keys()
            instance = planned['aws_instance.member["n2"]']
            assert instance["actions"] == ["delete", "create"], instance["actions"]
            assert instance["after"]["ami"].endswith("2") and "72h" in instance["after"]["user_data"]

        with checks.check("a new cluster has strict FHIR handling, which a later instance keeps"):
            later = changes(events, "replace")['aws_instance.member["n2"]']["after"]["user_data"]
            assert '"fhir-handling": "strict"' in later

        with checks.check("the volumes, interfaces and bucket refuse to be destroyed"):
            # `tofu test` tries that at its end. It never reaches the KMS key, on which the volumes depend.
            text = json.dumps([event for event in events if event["type"] == "diagnostic"])
            assert "prevent_destroy" in text, text
            for name in ("aws_ebs_volume.data", "aws_network_interface.member", "aws_s3_bucket.backup"):
                assert name in text, name

        first = {item["index"]: item["values"]["user_data"] for item in resources if item["type"] == "aws_instance"}
        replacement = changes(events, "replace")['aws_instance.member["n2"]']["after"]["user_data"]
        check_user_data(checks, binaries, folder, first, replacement,
                        changes(events, "grow")['aws_instance.member["s1"]']["after"]["user_data"])
    checks.finish()


if __name__ == "__main__":
    main()
