"""Real clients get the same results from a store and through the gateway, except as documented."""

import pytest

from support.differential import browser, django_storages, mc, registry, restic, s3cmd
from support.differential.harness import STORES, Side, documented, verdict

CLIENTS = {
    "Chromium": browser,
    "django-storages": django_storages,
    "docker-registry": registry,
    "mc": mc,
    "restic": restic,
    "s3cmd": s3cmd,
}


def test_the_table_names_only_tested_clients():
    assert {client for client, _, _ in documented()} <= set(CLIENTS)


@pytest.mark.parametrize("name", CLIENTS)
@pytest.mark.parametrize("kind", STORES.values())
def test_every_difference_is_documented(gateways, tenant, tmp_path_factory, kind, name):
    client = CLIENTS[name]
    gateway = gateways(kind, *client.OPTIONS)
    store, bucket = gateway.store, gateway.create_bucket(tenant.root)
    user = tenant.user(*client.policy(f"arn:aws:s3:::{bucket}"))
    folders = [tmp_path_factory.mktemp(side) for side in ("direct", "proxied")]
    direct = Side(store, store.admin, store.admin, store.create_bucket(store.admin), folders[0])
    proxied = Side(gateway, tenant.root, user, bucket, folders[1])
    client.run(direct)
    client.run(proxied)

    assert list(direct.results) == list(proxied.results)
    found = {
        step: verdict(result, proxied.results[step]) for step, result in direct.results.items()
    }
    expected = {key[2]: value for key, value in documented().items() if key[:2] == (name, kind)}
    # A step that fails on both sides has tested nothing, unless the store lacks the feature.
    expected |= dict.fromkeys(client.UNSUPPORTED.get(kind, ()), "unsupported")
    problems = [
        f"{step}: expected {expected.get(step)}, found {found.get(step, 'no such step')}\n"
        f"  directly: {direct.results.get(step)}\n"
        f"  through the gateway: {proxied.results.get(step)}"
        for step in found | expected
        if found.get(step) != expected.get(step)
    ]
    if problems:
        pytest.fail("\n".join(problems), pytrace=False)
