"""A backup and the safe are enough to run `tidegate serve` again."""

import shutil
import subprocess

from support.serve import prepared
from support.tools import free_port

PROFILES = {"gateway.toml": ["gateway"], "storage.toml": [], "admin/profile.toml": []}


def replace_key(serve, profile: str) -> None:
    user = PROFILES[profile]
    caller, old = "admin/profile.toml" if user else profile, serve.identity(profile).key_id
    serve.tidegate("key", "create", *user, "--save-profile", "new.toml", "--wait", profile=caller)
    (serve.dir / "new.toml").replace(serve.dir / profile)
    serve.tidegate("key", "delete", old, *(f"--user={name}" for name in user), profile=caller)


def may_contact_private_provider(serve) -> bool:
    """Tries to enable sign-in with a provider on loopback, where nothing listens."""
    iam, url = serve.client("iam", serve.identity()), f"https://127.0.0.1:{free_port()}"
    provider = iam.create_open_id_connect_provider(Url=url, ClientIDList=["tide"])
    command = [serve.program, "--profile", "storage.toml", "sign-in", "put-provider", "home"]
    command += [provider["OpenIDConnectProviderArn"], "--client-id", "tide"]
    error = subprocess.run(command, cwd=serve.dir, capture_output=True, text=True).stderr
    assert ("is unreachable" in error) != ("--private-providers" in error), error
    return "is unreachable" in error


def test_serves_without_flags_after_all_keys_were_replaced(tidegate, stores):
    with prepared(tidegate, stores("garage")) as serve:
        serve.args.append("--private-providers")
        serve.start()
        safe, backups = shutil.copytree(serve.dir / "safe", serve.folder / "safe"), "../backups"
        bucket, password = serve.create_bucket(serve.identity()), serve.password()
        serve.request(serve.identity(), "PUT", f"/{bucket}/x", body=b"kept")
        serve.tidegate("backup", "create", "--to", backups)
        for profile in PROFILES:
            replace_key(serve, profile)
        root = serve.identity()
        serve.tidegate("backup", "create", "--to", backups)
        serve.stop()
        shutil.rmtree(serve.dir)
        (serve.folder / "tls.key").unlink()

        def run(*args) -> subprocess.CompletedProcess:
            options = {"cwd": serve.folder, "capture_output": True, "text": True}
            return subprocess.run([tidegate, *args], **options)

        # An interrupted restore must not turn into a first start.
        (serve.dir / ".restore.part").mkdir(parents=True)
        serve.dir.chmod(0o700)
        serve.launch()
        assert serve.process.wait(90) == 1 and "was interrupted" in serve.log_tail()

        result = run("restore", "backups", "--safe", safe, "--to", "prod")
        assert result.returncode == 0 and "tidegate serve prod" in result.stdout, result
        assert serve.store.admin.secret not in result.stdout + result.stderr
        assert not [path for path in serve.dir.rglob("*") if path.stat().st_mode & 0o077]
        serve.spawn(tidegate, "serve", "prod")
        serve.wait_for(serve.is_ready, "the gateway is ready")
        assert serve.identity().keys == root.keys
        assert serve.request(root, "GET", f"/{bucket}/x").body == b"kept"
        assert serve.can_sign_in(password)
        assert may_contact_private_provider(serve)
        assert "private_providers = true" not in (serve.dir / "n1/node.toml").read_text()

        # The restored server's backups have the settings too.
        serve.tidegate("backup", "create", "--to", "../later")
        assert run("restore", "later", "--safe", safe, "--to", "again").returncode == 0
        for name in ("serve.toml", "serve/tidegate_gateway_tls_key"):
            assert (serve.folder / "again" / name).read_text() == (serve.dir / name).read_text()

        # A start with flags ignores the saved settings.
        serve.stop()
        serve.args.remove("--private-providers")
        serve.issue_certificate()
        serve.start()
        assert not may_contact_private_provider(serve)


def test_backups_of_a_drill_never_pass_for_the_originals(tidegate, stores):
    with prepared(tidegate, stores("moto")) as serve:
        backups = serve.folder / "backups"
        serve.args += [f"--backup-to={backups}", "--backup-keep=1"]
        serve.start()
        serve.wait_for(lambda: "Backed up to" in serve.log.read_text(), "the first backup")
        serve.stop()
        (original,) = backups.iterdir()

        def restore(*args) -> subprocess.CompletedProcess:
            command = [tidegate, "restore", "--safe", serve.dir / "safe", *args]
            return subprocess.run(command, cwd=serve.folder, capture_output=True, text=True)

        assert restore(backups, "--to", "drill").returncode == 0
        serve.spawn(tidegate, "serve", "drill")
        serve.wait_for(lambda: len(list(backups.glob("prod-*"))) == 2, "the drill's backup")
        serve.stop()
        refused = restore(backups, "--to", "real")
        assert refused.returncode == 1 and "several clusters" in refused.stderr, refused
        assert restore(original, "--to", "real").returncode == 0
