"""deploy/: names that have to agree. Needs no container engine.

test_deploy_commands.py runs the commands.
"""

import re
from pathlib import Path

import pytest

yaml = pytest.importorskip("yaml")

TOP = Path(__file__).parents[3]
DEPLOY = TOP / "deploy"
DOCKERFILE = DEPLOY / "Dockerfile"
MANIFESTS = sorted(each for each in (DEPLOY / "kubernetes").glob("*.yaml") if each.stem != "kustomization")


def read(path):
    return [each for each in yaml.safe_load_all(path.read_text(encoding="utf-8")) if each]


def pods():
    """Return the pod templates by name."""
    resources = [each for path in MANIFESTS for each in read(path)]
    return {
        each["metadata"]["name"]: each["spec"]["template"]
        for each in resources
        if "template" in each.get("spec", {})
    }


def containers():
    return [
        each
        for template in pods().values()
        for each in [*template["spec"].get("initContainers", []), *template["spec"]["containers"]]
    ]


# --- Names that have to agree ---------------------------------------------------------------------


def test_every_manifest_is_listed():
    (kustomization,) = read(DEPLOY / "kubernetes" / "kustomization.yaml")
    assert sorted(kustomization["resources"]) == [path.name for path in MANIFESTS]


def test_services_select_their_pods():
    services = [each for path in MANIFESTS for each in read(path) if each["kind"] == "Service"]
    labels = {name: template["metadata"]["labels"] for name, template in pods().items()}
    for service in services:
        name, spec = service["metadata"]["name"], service["spec"]
        assert labels[name] == spec["selector"]
        (port,) = pods()[name]["spec"]["containers"][0]["ports"]
        assert [port["containerPort"]] == [each["port"] for each in spec["ports"]]


def test_referenced_secrets_exist():
    (secret,) = read(DEPLOY / "kubernetes" / "secret.yaml")
    references = [
        entry["valueFrom"]["secretKeyRef"]
        for each in containers()
        for entry in each.get("env", [])
        if "secretKeyRef" in entry.get("valueFrom", {})
    ]
    assert references
    assert {each["name"] for each in references} == {secret["metadata"]["name"]}
    assert {each["key"] for each in references} == set(secret["stringData"])


def test_containers_have_minimal_rights():
    for template in pods().values():
        assert template["spec"]["securityContext"]["runAsNonRoot"] is True
        assert template["spec"]["automountServiceAccountToken"] is False
    for each in containers():
        security = each["securityContext"]
        assert security["readOnlyRootFilesystem"] is True
        assert security["allowPrivilegeEscalation"] is False
        assert security["capabilities"] == {"drop": ["ALL"]}
        assert each["resources"]["limits"]


def test_compose_and_kubernetes_run_the_same_servers():
    (compose,) = read(DEPLOY / "compose.yaml")
    images = {each["image"] for each in containers()}
    services = compose["services"].values()
    assert images == {"redislock" if "build" in each else each["image"] for each in services}
    valkey = compose["services"]["valkey"]["command"]
    assert [valkey] == [each["args"] for each in containers() if each["name"] == "valkey"]


def test_postgresql_is_ready_only_when_it_listens_on_tcp():
    (compose,) = read(DEPLOY / "compose.yaml")
    _, *command = compose["services"]["postgres"]["healthcheck"]["test"]
    (container,) = pods()["postgres"]["spec"]["containers"]
    assert command[:3] == ["pg_isready", "--host", "127.0.0.1"]
    assert container["readinessProbe"]["exec"]["command"] == command


def test_no_two_services_build_the_same_tag():
    (compose,) = read(DEPLOY / "compose.yaml")
    tags = [each.get("image", name) for name, each in compose["services"].items() if "build" in each]
    assert len(tags) == len(set(tags))


def test_host_names_exist():
    (compose,) = read(DEPLOY / "compose.yaml")
    text = (DEPLOY / "compose.yaml").read_text(encoding="utf-8")
    assert set(re.findall(r"(?:@|redis://)([a-z-]+):\d+", text)) <= set(compose["services"])
    assert set(re.findall(r"--master-host, ([a-z-]+)", text)) <= set(compose["services"])
    services = {
        each["metadata"]["name"] for path in MANIFESTS for each in read(path) if each["kind"] == "Service"
    }
    text = "".join(path.read_text(encoding="utf-8") for path in MANIFESTS)
    assert set(re.findall(r"(?:@|redis://)([a-z-]+):\d+", text)) == services


# --- The image ------------------------------------------------------------------------------------


def copied_paths():
    """Return the paths that the Dockerfile copies from the repository."""
    text = DOCKERFILE.read_text(encoding="utf-8")
    lines = re.findall(r"^COPY (?:--chown=\S+ )?((?!--).+) \S+$", text, re.MULTILINE)
    return {each for line in lines for each in line.split()}


def test_copied_paths_exist_and_are_not_ignored():
    ignore = (DEPLOY / "Dockerfile.dockerignore").read_text(encoding="utf-8").splitlines()
    assert {each[1:] for each in ignore if each.startswith("!")} == copied_paths()
    for each in copied_paths():
        assert (TOP / each).exists(), each


def test_user_of_the_image_owns_the_files_from_the_clone():
    """Otherwise it cannot read them if the clone was made with umask 027."""
    last_stage = DOCKERFILE.read_text(encoding="utf-8").rpartition("\nFROM ")[2]
    (user,) = re.findall(r"^USER (.+)", last_stage, re.MULTILINE)
    assert set(re.findall(r"^COPY (?!--from)(\S+)", last_stage, re.MULTILINE)) == {f"--chown={user}"}


def test_extras_of_the_image_exist():
    text = DOCKERFILE.read_text(encoding="utf-8")
    project = (TOP / "pyproject.toml").read_text(encoding="utf-8")
    (extras,) = re.findall(r"pip install --no-cache-dir '\.\[(.+)\]'", text)
    for each in extras.split(","):
        assert re.search(rf"^{each} = \[", project, re.MULTILINE), each


def test_files_needed_by_the_build_are_copied():
    project = (TOP / "pyproject.toml").read_text(encoding="utf-8")
    (files,) = re.findall(r"^license-files = \[(.+)\]$", project, re.MULTILINE)
    licences = {each.split("/")[0] for each in re.findall(r'"([^"]+)"', files)}
    assert {*licences, "README.md", "pyproject.toml", "CMakeLists.txt"} <= copied_paths()
