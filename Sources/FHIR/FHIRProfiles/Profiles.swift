import FHIRSchema
import FHIRTerminology
import JSON

/// A StructureDefinition with its generated snapshot.
package final class Profile: Sendable {
    package let url: String
    /// The type that the profile constrains.
    package let type: TypeDefinition
    let root: ProfileElement
    /// Where an extension may be used.
    let contexts: [JSONValue]
    let contextInvariants: [String]

    init(url: String, root: ProfileElement, definition: JSONValue = .null) {
        self.url = url
        self.root = root
        type = root.types[0].type
        contexts = definition.list("context")
        contextInvariants = definition.strings("contextInvariant")
    }
}

/// Compiled profiles and terminology for one state of the stored definitions. Threads can share
/// it. Replace it when a StructureDefinition, ValueSet or CodeSystem is written or deleted.
package final class ProfileCache: Sendable {
    package let terminology = TerminologyCache()
    let profiles = DefinitionCache<Result<Profile, ProfileError>>()

    package init() {}
}

/// Finds profiles and generates their snapshots. The order of lookup is R4's types, the stored
/// definitions, then R4's own extensions and profiles.
///
/// Methods throw `ProfileError`, or the error of the source unchanged.
package struct Profiles {
    static let core = DefinitionTable(CoreProfileTable.text)
    static let corePrefix = "http://hl7.org/fhir/StructureDefinition/"

    private let source: any DefinitionSource
    private let cache: ProfileCache

    /// - Parameter cache: must only ever be used with sources that hold the same definitions.
    package init(source: any DefinitionSource, cache: ProfileCache = ProfileCache()) {
        self.source = source
        self.cache = cache
    }

    /// The profile for a canonical URL, with or without a version; nil if it is not loaded.
    package func profile(_ url: String) throws -> Profile? { try find(url, open: []) }

    /// Compiles a StructureDefinition that need not be stored.
    package func compile(_ definition: JSONValue) throws -> Profile {
        try compile(definition, open: [])
    }

    /// The StructureDefinition with a generated `snapshot`.
    package func addingSnapshot(to definition: JSONValue) throws -> JSONValue {
        var result = definition.object ?? JSONObject()
        let snapshot: JSONValue = ["element": .array(try compile(definition).snapshotElements())]
        let differential = result["differential"]
        result["differential"] = nil
        result["snapshot"] = snapshot
        result["differential"] = differential
        return .object(result)
    }

    /// - Parameter open: the profiles whose compilation waits for this one.
    private func find(_ url: String, open: [Canonical]) throws -> Profile? {
        let canonical = Canonical(url)
        let result = try cache.profiles.value(for: canonical) {
            if let type = Self.coreType(canonical.url) {
                let root = ProfileElement(types: [.init(type: type)])
                return .success(Profile(url: canonical.url, root: root))
            }
            let stored = try source.definition(
                "StructureDefinition", url: canonical.url, version: canonical.version)
            guard let definition = stored ?? Self.core.resource(canonical) else { return nil }
            do {
                return .success(try compile(definition, open: open))
            } catch let error as ProfileError where open.isEmpty {
                // A nested failure can be due to the depth of the request, so it is not cached.
                return .failure(error)
            }
        }
        return try result?.get()
    }

    private static func coreType(_ url: String) -> TypeDefinition? {
        guard url.hasPrefix(corePrefix),
            let type = Schema.r4.type(named: String(url.dropFirst(corePrefix.count)))
        else { return nil }
        return type.kind == .nested || type.kind == .profile ? nil : type
    }

    private func compile(_ definition: JSONValue, open: [Canonical]) throws -> Profile {
        let name = Canonical(
            url: definition["url"]?.string ?? "", version: definition["version"]?.string)
        do {
            guard !open.contains(name) else { throw ProfileError("it is derived from itself") }
            guard open.count < ProfileLimits.derivationDepthMax else {
                throw ProfileError(
                    "more than \(ProfileLimits.derivationDepthMax) profiles depend on each other")
            }
            let root = try tree(of: definition, open: open + [name])
            return Profile(url: name.url, root: root, definition: definition)
        } catch let error as ProfileError {
            throw ProfileError("StructureDefinition \(name.url): \(error)")
        }
    }

    private func tree(of definition: JSONValue, open: [Canonical]) throws -> ProfileElement {
        guard definition["derivation"] != "specialization",
            let type = Self.coreType(Self.corePrefix + (definition["type"]?.string ?? ""))
        else { throw ProfileError("only constraints on the types of R4 are supported") }
        let snapshot = definition["snapshot"]?.list("element") ?? []
        let differential = definition["differential"]?.list("element")
        let baseURL = definition["baseDefinition"]?.string
        var root = ProfileElement(types: [.init(type: type)])
        var entries = snapshot
        if differential != nil || snapshot.isEmpty, let baseURL,
            let base = try find(baseURL, open: open)
        {
            guard base.type === type else {
                throw ProfileError("its type is \(type.name), but its base has \(base.type.name)")
            }
            (root, entries) = (base.root, differential ?? [])
        } else if snapshot.isEmpty {
            throw ProfileError(
                baseURL.map { "its base \($0) is not loaded" } ?? "it has no baseDefinition")
        }
        let builder = SnapshotBuilder { url in
            // A profile can use itself as a type. Validation still applies it to the value.
            open.contains { $0.url == Canonical(url).url } ? nil : try find(url, open: open)
        }
        try builder.apply(entries, to: &root)
        return root
    }
}
