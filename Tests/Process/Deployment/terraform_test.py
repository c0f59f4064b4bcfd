"""The Terraform module under OpenTofu with a mocked provider, and its rendered user data on stand-in instances."""

import json
import os
import re
import shutil
from pathlib import Path

import pytest
from Deployment.namespaces import UNSHARE, isolated, needs_root, require_namespaces
from Deployment.tools import TERRAFORM, attempt, needs, run
from Deployment.user_data import check_user_data
from Harness import ROOT
from Harness.checks import check

pytestmark = pytest.mark.online

MODULE = ROOT / "Cluster" / "terraform"
# Without a network.
TOFU = [*UNSHARE, "tofu"]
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


@pytest.fixture(scope="module")
def module(module_folder):
    """Copies the module, and initialises it from a mirror that has only the installed provider."""
    require_namespaces()
    folder = module_folder
    for name in ("terraform", "iam"):
        shutil.copytree(ROOT / "Cluster" / name, folder / name, ignore=shutil.ignore_patterns(".terraform*"))
    for build in TERRAFORM.glob("plugins/*/hashicorp/aws/*/*"):
        link = folder / "mirror" / "registry.opentofu.org" / Path(*build.parts[-4:])
        link.parent.mkdir(parents=True)
        link.symlink_to(build)
    (folder / "tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{folder}/mirror" }}\n}}\n')
    os.environ.update(TF_CLI_CONFIG_FILE=str(folder / "tofurc"), HOME=str(folder))
    run(*TOFU, "init", "-no-color", cwd=folder / "terraform")
    return folder / "terraform"


@pytest.fixture(scope="module")
def events(module):
    """The events of `tofu test` for LIFE, by run and type."""
    settings = (module / "tests/module.tftest.hcl").read_text().partition(SHARED_END)[0]
    life = module / "tests/life.tftest.hcl"
    life.write_text(settings + LIFE)
    done = attempt(*TOFU, "test", "-json", "-verbose", "-filter=tests/life.tftest.hcl", cwd=module)
    life.unlink()
    return [event for event in map(json.loads, done.stdout.splitlines()) if "type" in event]


def result(events, name, kind):
    found = [event[kind] for event in events if event.get("@testrun") == name and event["type"] == kind]
    assert found, [event.get("diagnostic") for event in events if event["type"] == "diagnostic"]
    return found[0]


def changes(events, name):
    return {item["address"]: item["change"] for item in result(events, name, "test_plan")["resource_changes"]
            if item["change"]["actions"] != ["no-op"]}


def created(events):
    return result(events, "create", "test_state")["values"]["root_module"]["resources"]


def user_data(events, name, member):
    return changes(events, name)[f'aws_instance.member["{member}"]']["after"]["user_data"]


def with_provider(test):
    """The AWS provider is over a gigabyte, so only --full installs it."""
    return pytest.mark.full(needs(TERRAFORM / "bin" / "tofu")(test))


@needs("shellcheck")
def test_templates_pass_shellcheck_and_get_their_variables():
    """Without OpenTofu: each variable has a stand-in value."""
    calls = dict(re.findall(r'(?s)templatefile\("[^"]*/([^/"]+)", \{(.*?)\}\)', (MODULE / "members.tf").read_text()))

    def render(name, **values):
        text = (MODULE / "templates" / name).read_text()
        in_loops = {word for names in re.findall(r"%\{ for (.*?) in", text) for word in names.split(", ")}
        used = set(re.findall(r"\$\{(\w+)\}", text) + re.findall(r"%\{ for .*? in (\w+)", text)) - in_loops
        assert used == set(re.findall(r"(?m)^ *(\w+) +=", calls[name])), name
        return re.sub(r"\$\{(\w+)\}", lambda found: values.get(found[1], "value"), re.sub(r"%\{.*~\}\n", "", text))

    fetch_secrets = (MODULE / "templates/fetch-secrets.sh").read_text()
    run("shellcheck", "-", input=fetch_secrets)
    run("shellcheck", "-", input=render("user-data.sh.tftpl", install_packages=render("install-packages.sh.tftpl"),
                                        configuration="name: n1\n", fetch_secrets=fetch_secrets))


@with_provider
@pytest.mark.parametrize("words", [["fmt", "-check", "-diff", "-recursive"], ["validate"], ["test"]], ids=lambda words: words[0])
def test_tofu_accepts_the_module(module, words):
    with check(f"tofu {words[0]}"):
        output = run(*TOFU, *words, "-no-color", cwd=module)
        assert "Warning" not in output and (words != ["test"] or "11 passed, 0 failed" in output), output


@with_provider
def test_nothing_is_public(events):
    """there is no gateway or public address, and only the backup resources use the backup account"""
    kinds = {item["type"] for item in created(events)}
    assert not [kind for kind in kinds if "gateway" in kind or "eip" in kind or "secret_version" in kind], kinds
    declared = (MODULE / "backup.tf").read_text()
    assert declared.count("\nresource ") + declared.count("\ndata ") == declared.count("provider = aws.backup")


@with_provider
def test_new_settings_change_no_resource(events):
    """a new image, instance type and configuration change no resource"""
    assert changes(events, "change") == {}, changes(events, "change").keys()


@with_provider
def test_growth_changes_only_two_policies(events):
    """adding a storage member and a recovery host changes only two policies of what exists"""
    updated = {name: change["actions"] for name, change in changes(events, "grow").items()
               if change["actions"] != ["create"]}
    assert updated.keys() <= {"aws_s3_bucket_policy.backup", "aws_vpc_endpoint.s3"}, updated
    assert all(actions == ["update"] for actions in updated.values()), updated


@with_provider
def test_replacement_keeps_volume_and_interface(events):
    """-replace gives one member the new settings, and keeps its volume and interface"""
    planned = changes(events, "replace")
    # The mock gives the new instance its old ID, so the attachment may appear unchanged.
    assert planned.keys() <= {'aws_instance.member["n2"]', 'aws_volume_attachment.data["n2"]'}, planned.keys()
    instance = planned['aws_instance.member["n2"]']
    assert instance["actions"] == ["delete", "create"], instance["actions"]
    assert instance["after"]["ami"].endswith("2") and "72h" in instance["after"]["user_data"]


@with_provider
def test_only_founders_get_the_root_password(events):
    """the founders create root at their first start, and later instances are not given its password"""
    key = '\n"initial-root-password-file": '
    assert [key in item["values"]["user_data"] for item in created(events) if item["type"] == "aws_instance"] == [True] * 3
    assert key not in user_data(events, "replace", "n2") + user_data(events, "grow", "s1")


@with_provider
def test_data_cannot_be_destroyed(events):
    """the volumes, interfaces and bucket refuse to be destroyed"""
    # `tofu test` tries that at its end. It never reaches the KMS key, on which the volumes depend.
    text = json.dumps([event for event in events if event["type"] == "diagnostic"])
    assert "prevent_destroy" in text, text
    for name in ("aws_ebs_volume.data", "aws_network_interface.member", "aws_s3_bucket.backup"):
        assert name in text, name


@with_provider
@needs_root
@needs("/usr/bin/aws", "mkfs.ext4", "shellcheck")
@isolated
def test_user_data_makes_a_cluster(binaries, folder, events):
    first = {item["index"]: item["values"]["user_data"] for item in created(events) if item["type"] == "aws_instance"}
    check_user_data(binaries, folder, first, user_data(events, "replace", "n2"), user_data(events, "grow", "s1"))
