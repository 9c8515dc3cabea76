//! The changelog names each version of `RELEASES`, and the manifests name this version.

use billing_testkit::harness::RELEASES;

#[test]
fn the_changelog_and_the_manifests_name_these_versions() {
    let changelog = include_str!("../../docs/CHANGELOG.md");
    for release in &RELEASES {
        let row = format!(
            "| {} | {} | {} |",
            release.version, release.commit, release.number
        );
        assert!(changelog.contains(&row), "the changelog lacks {row}");
    }
    for manifest in [
        include_str!("../../crates/billing-server/packaging/kubernetes/kustomization.yaml"),
        include_str!("../../crates/billing-server/packaging/kubernetes/worker/kustomization.yaml"),
    ] {
        assert!(manifest.contains(&format!("newTag: {}\n", billing_env::VERSION)));
    }
    let typescript = include_str!("../../proto/typescript/package.json");
    assert!(typescript.contains(&format!("\"version\": \"{}\",", billing_env::VERSION)));
    let java = include_str!("../../proto/java/pom.xml");
    assert!(java.contains(&format!("<version>{}</version>", billing_env::VERSION)));
    let python = include_str!("../../proto/python/pyproject.toml");
    assert!(python.contains(&format!("version = \"{}\"\n", billing_env::VERSION)));
}
