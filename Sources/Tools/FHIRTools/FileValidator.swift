import TextFiles
import FHIRProfiles
import FHIRSchema
import FHIRTerminology
import FHIRValidation
import JSON

/// Validates files with the server's validators, without a server.
package enum FileValidator {
    /// Blocks. Returns the number of documents that were checked.
    ///
    /// - Parameter profiles: apply to each document. In a Bundle, a profile of another type applies
    ///   to the entries of that type.
    /// - Parameter base: checks R4's own rules.
    package static func run(
        _ paths: [String], encoding: TextFile.Encoding, profiles urls: [String], packages: [String],
        base: ResourceValidator, notify: @escaping NoticeHandler
    ) throws -> Int {
        let definitions = try packages.flatMap { path in
            try DefinitionPackage(path: path) { if $0.severity != .skipped { notify($0) } }
                .definitions.map(\.value)
        }
        let (source, cache) = (InMemoryDefinitions(definitions), ProfileCache())
        let profiles = try urls.map { url in
            guard let profile = try Profiles(source: source, cache: cache).profile(url) else {
                throw ToolError("the profile \(url) is not known; give its package with --package")
            }
            return (url: url, type: profile.type.name)
        }
        let validator = ProfileValidator(source: source, cache: cache)
        var count = 0
        try InputFiles.read(paths, encoding: encoding, notify: notify) { document in
            count += 1
            let value = document.value
            validator.include(value)
            var issues = base.validate(value).issues.map(\.enforced)
            let isBundle = value["resourceType"] == "Bundle"
            if Schema.r4.resourceType(named: value["resourceType"]?.string ?? "") != nil {
                let own = profiles.filter { !isBundle || $0.type == "Bundle" }.map(\.url)
                issues += try validator.validate(value, profiles: own).issues
                issues += try validator.checkImpliedRules(value).map(\.enforced).filter {
                    !issues.contains($0)
                }
            }
            var unused = Set(profiles.filter { isBundle && $0.type != "Bundle" }.map(\.url))
            for (index, entry) in (isBundle ? value["entry"]?.array ?? [] : []).enumerated() {
                guard let resource = entry["resource"] else { continue }
                let own = profiles.filter { $0.type == resource["resourceType"]?.string }.map(\.url)
                if own.isEmpty { continue }
                unused.subtract(own)
                for var issue in try validator.validate(resource, profiles: own).issues {
                    issue.location =
                        "Bundle.entry[\(index)].resource\(issue.location.drop { $0 != "." })"
                    if !issues.contains(issue) { issues.append(issue) }
                }
            }
            for url in unused.sorted() {
                notify(Notice(.warning, document.origin, "no entry has the type of \(url)"))
            }
            for issue in issues where issue.severity != .information {
                notify(
                    Notice(
                        issue.severity == .error ? .error : .warning,
                        document.origin(of: issue.location), location: issue.location,
                        issue.message))
            }
        }
        return count
    }
}
