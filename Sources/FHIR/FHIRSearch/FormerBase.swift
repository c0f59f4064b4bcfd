/// The base from which `spinectl keyspace partition` has moved the records. Stored references under its URL stay local.
package struct FormerBase: Sendable {
    package let name: String
    /// Its URL under `--fhir-base-url`, which may have any path.
    package let configuredURL: String?

    package init(name: String, configuredURL: String?) {
        (self.name, self.configuredURL) = (name, configuredURL)
    }

    /// Its URL at the origin of one of the present base's; nil if that is not known.
    package func url(beside base: String) -> String? {
        base.lastIndex(of: "/").map { configuredURL ?? String(base[...$0]) + name }
    }
}

extension SearchView {
    /// The URLs under which a reference is local, if it is under this one.
    package func localBases(_ base: String) -> [String] {
        formerBase?.url(beside: base).map { [base, $0] } ?? [base]
    }
}

extension [String] {
    /// The rest of a URL that is under one of these base URLs.
    package func path(of url: String) -> String? {
        first { url.hasPrefix($0 + "/") }.map { String(url.dropFirst($0.count + 1)) }
    }
}
