import JSON

/// The definitions that a resource contains or that a request brings, by `#id` and by URL.
package struct ContainedTerminology {
    private var codeSystems: [String: [CodeSystem]] = [:]
    private var valueSets: [String: [ValueSet]] = [:]
    private(set) var conceptMaps: [JSONValue] = []
    private(set) var globalSupplements: [CodeSystem] = []

    package init(_ resources: [JSONValue] = []) {
        for resource in resources {
            let names: [String] = [
                resource["id"]?.string.map { "#" + $0 }, resource["url"]?.string,
            ]
            .compactMap { $0 }
            if resource["resourceType"] == "ValueSet" {
                let valueSet = ValueSet(resource)
                for name in names { valueSets[name, default: []].append(valueSet) }
            } else if resource["resourceType"] == "CodeSystem", let system = CodeSystem(resource) {
                for name in names { codeSystems[name, default: []].append(system) }
                if system.isGlobal { globalSupplements.append(system) }
            } else if resource["resourceType"] == "ConceptMap" {
                conceptMaps.append(resource)
            }
        }
    }

    /// Whether it can change the meaning of a value set.
    var hasDefinitions: Bool { !codeSystems.isEmpty || !valueSets.isEmpty }

    func codeSystem(_ wanted: Canonical) -> CodeSystem? {
        wanted.best(of: codeSystems[wanted.url] ?? []) {
            Canonical(url: wanted.url, version: $0.about.canonical.version)
        }
    }

    func valueSet(_ wanted: Canonical) -> ValueSet? {
        wanted.best(of: valueSets[wanted.url] ?? []) {
            Canonical(url: wanted.url, version: $0.resource["version"]?.string)
        }
    }
}
