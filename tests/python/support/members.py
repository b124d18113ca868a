"""Invites machines to a production cluster, and lists its members."""

import json

from support.wait import wait_until


def machine_key(cluster, directory) -> str:
    return cluster.tidegate("join", directory).stdout.strip()


def invite(cluster, key: str, *args) -> tuple[int, str]:
    """Returns the node's ID and its invitation."""
    file = cluster.folder / f"{key[-12:]}.invitation"
    result = json.loads(cluster.tidegate("invite", key, *args, "--to", file, "-o", "json").stdout)
    return result["node"], result["file"]


def add(cluster, node: int, *args) -> None:
    found, file = invite(cluster, machine_key(cluster, cluster.node_dir(node)), *args)
    assert found == node
    cluster.start(node, args=["--join", file], wait=False)
    wait_until(cluster.config_path(node).exists, "the node's settings")
    cluster.wait_ready(node)


def roles(cluster) -> dict[int, str]:
    nodes = json.loads(cluster.tidegate("cluster", "members", "-o", "json").stdout)["nodes"]
    return {node["id"]: node["role"] for node in nodes}


def voters(cluster) -> set[tuple[int, ...]]:
    described = json.loads(cluster.tidegate("cluster", "groups", "-o", "json").stdout)
    return {tuple(map(int, group["voters"])) for group in described["groups"]}
