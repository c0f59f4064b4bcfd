import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

/// The rules by which a generation of the index computes its terms. It is stored with the index, so every node uses
/// the same ones.
package struct IndexDefinition: Sendable {
    /// The extractor versions whose terms this program can write and search. Add one, at a new
    /// cluster level, when any resource would get other terms. That starts a reindex.
    ///
    /// Version 3 adds word and link terms and changes no others, so searches by the terms of version 2 stay
    /// complete during its first pass. Version 4 adds `NamePairs` in the same way, and allows `unindexed` and `changes`.
    /// Version 5 adds the tags `present` and `repeated`, and the sound terms of Patients whose id is no NHS number.
    private static let extractorVersions = 2...5
    /// A resource whose terms take more is not indexed; every search of its type examines it.
    static let termBytesMax = 4 << 20

    let version: Int
    private(set) var specs: [ParameterSpec] = []
    private var custom: [String: [Parameter]] = [:]
    /// The digests of the custom parameters that were completely indexed when the pass began; nil if not even the
    /// standard parameters were.
    private(set) var inherited: Set<UInt64>?
    /// Whether every entry had its word terms when the pass began.
    private let inheritsWords: Bool
    package let zone: LocalZone
    /// Whether some entries had the date terms of another zone when the pass began.
    let changesZone: Bool
    package let unindexed: UnindexedParameters
    let changes: IndexChanges
    package private(set) var generation: UInt64 = 0

    static func extractorVersion(at level: ClusterLevel) -> Int {
        level >= .five ? 5 : level >= .four ? 4 : level >= .three ? 3 : 2
    }

    init(
        _ specs: [ParameterSpec], version: Int, inherited: Set<UInt64>?, inheritsWords: Bool,
        zone: LocalZone = .utc, changesZone: Bool = false,
        unindexed: UnindexedParameters, changes: IndexChanges = IndexChanges()
    ) {
        self.unindexed = unindexed
        self.changes = changes
        self.zone = zone
        self.changesZone = changesZone
        self.inheritsWords = inheritsWords
        self.specs = specs
        self.version = version
        self.inherited = inherited?.intersection(specs.map(\.digest))
        let zoneBytes: Bytes = zone.json?.serialized() ?? []
        let digests: Bytes = specs.flatMap { Term.bytes($0.digest) }
        let omitted = Bytes(unindexed.names.sorted().joined(separator: " ").utf8)
        generation = fingerprint(
            [Term.bytes(UInt64(version)), digests, zoneBytes, omitted].joined())
        for spec in specs {
            if let parameter = try? Parameter(custom: spec) {
                custom[spec.type, default: []].append(parameter)
            }
        }
    }

    /// nil for a definition of an unknown extractor version, whose terms this program cannot use.
    package init?(decoding bytes: Bytes) {
        guard let json = try? JSONParser.parse(bytes),
            let version = Self.extractorVersions.first(where: {
                json["version"] == .number("\($0)")
            }),
            let listed = json["parameters"]?.array, let zone = LocalZone(json["zone"])
        else { return nil }
        let inherited = json["inherited"]?.array?.compactMap { $0.string.flatMap { UInt64($0) } }
        self.init(
            listed.compactMap(ParameterSpec.init), version: version,
            inherited: inherited.map(Set.init), inheritsWords: json["inheritsWords"] == true,
            zone: zone, changesZone: json["changesZone"] == true,
            unindexed: UnindexedParameters(
                Set(json["unindexed"]?.array?.compactMap(\.string) ?? [])),
            changes: IndexChanges(json))
    }

    var encoded: Bytes {
        var json = JSONObject([
            "version": .number("\(version)"), "parameters": .array(specs.map(\.json)),
            "inherited": inherited.map { .array($0.sorted().map { .string("\($0)") }) } ?? .null,
        ])
        if inheritsWords { json["inheritsWords"] = true }
        json["zone"] = zone.json
        if changesZone { json["changesZone"] = true }
        if !unindexed.names.isEmpty {
            json["unindexed"] = .array(unindexed.names.sorted().map { .string($0) })
        }
        changes.write(to: &json)
        return JSONValue.object(json).serialized()
    }

    /// Whether the level allows a later extractor version.
    package func isOutdated(at level: ClusterLevel) -> Bool {
        version < Self.extractorVersion(at: level)
    }

    func has(_ wanted: [ParameterSpec], _ omitted: UnindexedParameters) -> Bool {
        wanted.map(\.digest) == specs.map(\.digest) && (version < 4 || omitted == unindexed)
    }

    private var writesWords: Bool { version >= 3 }

    /// Whether every entry has its word terms.
    func hasWords(in state: DerivedIndexState) -> Bool {
        writesWords && (state.cursor == nil || inheritsWords)
    }

    /// Whether every Patient's entry has its `NamePairs`.
    func hasNamePairs(in state: DerivedIndexState) -> Bool {
        version >= 4 && (state.cursor == nil || !changes.addsNamePairs)
    }

    /// Whether every entry has the terms that version 5 adds.
    package func hasVersion5Terms(in state: DerivedIndexState) -> Bool {
        version >= 5 && (state.cursor == nil || changes.inheritsVersion5)
    }

    /// The types that the pass visits; nil for all records.
    package var visitedTypes: [String]? { changes.types }

    /// As `inherited`, for the index as it is now.
    func complete(in state: DerivedIndexState) -> Set<UInt64>? {
        // A restore may have taken this definition from a recovery point, without the entries that its pass inherited.
        guard state.restoring == nil else { return nil }
        return state.cursor == nil ? Set(specs.map(\.digest)) : inherited
    }

    /// The terms of a resource; none for a value that is not one.
    ///
    /// - Parameter references: those of the resource, if the caller has them.
    package func terms(of resource: JSONObject?, key: Bytes, references: ReferenceScan? = nil)
        -> DerivedTerms
    {
        guard let resource,
            let node = FHIRNode(resource: .object(SubscriptionSecrets.masked(resource))),
            ResourceKey(key)?.type == node.type.name
        else {
            return DerivedTerms(key: key, terms: [])
        }
        let type = node.type.name
        var terms = [Term.all(of: type)]
        terms.reserveCapacity(32)
        var values: [ElementValue] = []
        // The bit of `id` is always set, so that a parameter without leading elements is never skipped.
        let present = node.presentElements | 1
        func add(_ parameters: [Parameter]) {
            for parameter in parameters
            where parameter.leadingElements & present != 0 && !unindexed.contains(parameter) {
                parameter.findValues(in: node, zone: zone, &values)
                let (valueCount, termCount) = (values.count, terms.count)
                while let value = values.popLast() {
                    Term.add(value, id: parameter.id, withWords: writesWords, to: &terms)
                }
                guard version >= 5, valueCount > 0 else { continue }
                if terms.count == termCount { terms.append(Term.make(parameter.id, .present)) }
                if valueCount > 1, parameter.marksRepeats {
                    terms.append(Term.make(parameter.id, .repeated))
                }
            }
        }
        add(Parameter.standard(of: type))
        if let own = custom[type] { add(own) }
        if type == "Patient", version >= 4 { terms += NamePairs.terms(joining: terms) }
        if type == "Patient" { terms += TraceTerms.terms(of: resource, withAnyID: version >= 5) }
        // The node of a Subscription is a masked copy.
        let scan = (type == "Subscription" ? nil : references) ?? ReferenceScan(node.json)
        for target in scan.keys { terms.append(Term.referring(to: target)) }
        if version >= 3, scan.mayHaveOtherLinks || type == "Binary" {
            terms += ResourceLink.terms(of: node.json)
        }
        guard terms.reduce(0, { $0 + $1.count }) <= Self.termBytesMax else {
            return DerivedTerms(key: key, terms: nil)
        }
        terms.sort { $0.lexicographicallyPrecedes($1) }
        var distinct: Int = 1
        for at in 1..<terms.count where terms[at] != terms[distinct - 1] {
            terms.swapAt(distinct, at)
            distinct += 1
        }
        terms.removeLast(terms.count - distinct)
        return DerivedTerms(key: key, terms: terms)
    }

    /// The targets of all relative references, except those of resources within a Bundle or Parameters.
    package static func referencedKeys(in resource: JSONValue) -> [Bytes] {
        ReferenceScan(resource).keys
    }
}

extension LocalZone {
    /// nil for UTC.
    fileprivate var json: JSONValue? {
        let listed: [JSONValue] = periods.map {
            [.string("\($0.start)"), .string("\($0.offsetSeconds)")]
        }
        return self == .utc ? nil : ["name": .string(name), "periods": .array(listed)]
    }

    fileprivate init?(_ json: JSONValue?) {
        var periods: [Period] = []
        for pair in json?["periods"]?.array ?? [] {
            let numbers: [Int64] = (pair.array ?? []).compactMap { Int64($0.string ?? "") }
            guard numbers.count == 2 else { return nil }
            periods.append(Period(start: numbers[0], offsetSeconds: numbers[1]))
        }
        self.init(name: json?["name"]?.string ?? Self.utc.name, periods: periods)
    }
}
