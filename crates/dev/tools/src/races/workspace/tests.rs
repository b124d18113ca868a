//! Tests of a project's copy.

use super::*;

#[test]
fn changes_to_a_copy_do_not_reach_the_original() {
    let (original, parent) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let root = original.path().canonicalize().unwrap();
    for dir in ["infra", "infra/.pytest_cache", "node_modules"] {
        fs::create_dir(root.join(dir)).unwrap();
    }
    let markers = [".git", "infra/pyvenv.cfg", "infra/.pytest_cache/CACHEDIR.TAG"];
    for file in
        markers.into_iter().chain(["main.tf", "infra/terraform.tfstate", "node_modules/a.js"])
    {
        fs::write(root.join(file), "original").unwrap();
    }
    symlink(root.join("main.tf"), root.join("infra/absolute")).unwrap();
    symlink("../main.tf", root.join("infra/relative")).unwrap();

    let project = Project::find(&root.join("infra")).unwrap();
    let current = project.copy_to(parent.path()).unwrap().current_dir();
    assert!(!current.join("terraform.tfstate").exists());
    assert!(current.join("../node_modules/a.js").exists());
    assert!(!current.join("../.git").exists());
    assert!(!current.join(".pytest_cache").is_symlink());
    for file in ["absolute", "relative", "../main.tf", "terraform.tfstate"] {
        fs::write(current.join(file), "changed").unwrap();
    }
    for file in ["main.tf", "infra/terraform.tfstate"] {
        assert_eq!(fs::read_to_string(root.join(file)).unwrap(), "original");
    }
}

#[test]
fn translates_only_paths_to_the_project() {
    let project = Project { root: "/a/app".into(), current: "/a/app".into(), items: Vec::new() };
    let workspace = Workspace { project: &project, root: "/copy".into() };
    for (text, expected) in [
        ("/a/app", "/copy"),
        ("-chdir=/a/app/infra", "-chdir=/copy/infra"),
        ("cd '/a/app' && /a/app/x", "cd '/copy' && /copy/x"),
        ("/a/app2:/b/a/app", "/a/app2:/b/a/app"),
    ] {
        assert_eq!(workspace.translate(OsStr::new(text)), expected);
    }
}
