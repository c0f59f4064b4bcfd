import JSON

/// The code systems and value sets that one resource contains, by `#id`, by URL, and by URL with version.
package struct ContainedTerminology {
    private(set) var codeSystems: [Canonical: CodeSystem] = [:]
    private(set) var valueSets: [Canonical: ValueSet] = [:]

    package init(_ resources: [JSONValue] = []) {
        for resource in resources {
            var names = [Canonical("#" + (resource["id"]?.string ?? ""))]
            if let url = resource["url"]?.string {
                names += [
                    Canonical(url), Canonical(url: url, version: resource["version"]?.string),
                ]
            }
            if resource["resourceType"] == "ValueSet" {
                let valueSet = ValueSet(resource)
                for name in names { valueSets[name] = valueSet }
            } else if resource["resourceType"] == "CodeSystem", let system = CodeSystem(resource) {
                for name in names { codeSystems[name] = system }
            }
        }
    }
}
