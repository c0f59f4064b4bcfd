import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

/// The rules by which a generation of the index computes its terms. It is stored with the index, so every node uses
/// the same ones. It is a class because every view and every write takes a copy.
package final class IndexDefinition: Sendable {
    /// The extractor's version. Raise it, at a new cluster level, when any resource would get other terms.
    static let version: Int = 5
    /// A write of a resource with more terms is refused, because a group applies nothing else while it stores them.
    /// An update at the limit stays within the 500 ms after which other requests are refused.
    package static let termsMax: Int = 100_000
    /// Of one resource's terms, with repeats and two bytes for each length. One step of the indexer then fits into a log entry.
    package static let termBytesMax: Int = 24 << 20

    let specs: [ParameterSpec]
    private let custom: [String: [Parameter]]
    /// The digests of the custom parameters that were completely indexed when the pass began; nil if not even the
    /// standard parameters were.
    let inherited: Set<UInt64>?
    package let zone: LocalZone
    /// Whether some entries had the date terms of another zone when the pass began.
    let changesZone: Bool
    package let unindexed: UnindexedParameters
    let changes: IndexChanges
    /// The same in every release of one `version`, so they are not stored.
    private let services: ServiceTerms
    package let generation: UInt64

    init(
        _ specs: [ParameterSpec], _ services: ServiceTerms, inherited: Set<UInt64>?,
        zone: LocalZone = .utc, changesZone: Bool = false,
        unindexed: UnindexedParameters,
        changes: IndexChanges = IndexChanges()
    ) {
        self.unindexed = unindexed
        self.changes = changes
        self.services = services
        self.zone = zone
        self.changesZone = changesZone
        self.specs = specs
        self.inherited = inherited?.intersection(specs.map(\.digest))
        let zoneBytes: Bytes = zone.json?.serialized() ?? []
        let digests: Bytes = specs.flatMap { Term.bytes($0.digest) }
        let omitted = Bytes(unindexed.names.sorted().joined(separator: " ").utf8)
        generation = fingerprint(
            [Term.bytes(UInt64(Self.version)), digests, zoneBytes, omitted].joined())
        var custom: [String: [Parameter]] = [:]
        for spec in specs {
            if let parameter = try? Parameter(custom: spec) {
                custom[spec.type, default: []].append(parameter)
            }
        }
        self.custom = custom
    }

    /// With R4's parameters only.
    package convenience init(_ services: ServiceTerms) {
        self.init([], services, inherited: nil, unindexed: UnindexedParameters())
    }

    /// nil for a definition of another extractor version. The base then has no usable index, and the leader builds one.
    package convenience init?(decoding bytes: Bytes, _ services: ServiceTerms) {
        guard let json = try? JSONParser.parse(bytes),
            json["version"] == .number("\(Self.version)"),
            let listed = json["parameters"]?.array, let zone = LocalZone(json["zone"])
        else { return nil }
        // Without this member, the pass began over the entries of another version.
        let inherited: JSONValue? = json["inheritsVersion5"] == true ? json["inherited"] : nil
        self.init(
            listed.compactMap(ParameterSpec.init), services,
            inherited: inherited?.array.map {
                Set($0.compactMap { $0.string.flatMap { UInt64($0) } })
            },
            zone: zone, changesZone: json["changesZone"] == true,
            unindexed: UnindexedParameters(
                Set(json["unindexed"]?.array?.compactMap(\.string) ?? [])),
            changes: IndexChanges(json))
    }

    var encoded: Bytes {
        var json = JSONObject([
            "version": .number("\(Self.version)"), "parameters": .array(specs.map(\.json)),
            "inherited": inherited.map { .array($0.sorted().map { .string("\($0)") }) } ?? .null,
        ])
        // Release 0.5.0 reads the first.
        if inherited != nil { (json["inheritsWords"], json["inheritsVersion5"]) = (true, true) }
        json["zone"] = zone.json
        if changesZone { json["changesZone"] = true }
        if !unindexed.names.isEmpty {
            json["unindexed"] = .array(unindexed.names.sorted().map { .string($0) })
        }
        changes.write(to: &json)
        return JSONValue.object(json).serialized()
    }

    func has(_ wanted: [ParameterSpec], _ omitted: UnindexedParameters) -> Bool {
        wanted.map(\.digest) == specs.map(\.digest) && omitted == unindexed
    }

    /// The types that the pass visits; nil for all records.
    package var visitedTypes: [String]? { changes.types }

    /// As `inherited`, for the index as it is now.
    func complete(in state: DerivedIndexState) -> Set<UInt64>? {
        // A restore may have taken this definition from a recovery point, without the entries that its pass inherited.
        guard state.restoring == nil else { return nil }
        return state.cursor == nil ? Set(specs.map(\.digest)) : inherited
    }

    /// The terms of a resource; none for a value that is not one, and nil beyond `termBytesMax`.
    ///
    /// - Parameter references: those of the resource, if the caller has them.
    package func terms(of resource: JSONObject?, key: Bytes, references: ReferenceScan? = nil)
        -> DerivedTerms
    {
        terms(of: resource, key: key, references: references, draining: nil)
    }

    /// - Parameter drain: takes the terms as they are computed, in any number, and the result is then nil.
    func terms(
        of resource: JSONObject?, key: Bytes, references: ReferenceScan?,
        draining drain: (([Bytes]) -> Void)?
    ) -> DerivedTerms {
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
        var (bytes, measured): (Int, Int) = (0, 0)
        func fits() -> Bool {
            if let drain {
                drain(terms)
                terms.removeAll(keepingCapacity: true)
            }
            for at in measured..<terms.count { bytes += terms[at].count + 2 }
            measured = terms.count
            return bytes <= Self.termBytesMax
        }
        func add(_ parameters: [Parameter]) -> Bool {
            for parameter in parameters
            where parameter.leadingElements & present != 0 && !unindexed.contains(parameter) {
                parameter.findValues(in: node, zone: zone, &values)
                let (valueCount, termCount) = (values.count, terms.count)
                while let value = values.popLast() {
                    Term.add(value, id: parameter.id, withWords: true, to: &terms)
                    // The terms can take a hundred times the resource's memory.
                    if terms.count - measured > 1_024, !fits() { return false }
                }
                guard valueCount > 0 else { continue }
                if terms.count == termCount { terms.append(Term.make(parameter.id, .present)) }
                if valueCount > 1, parameter.marksRepeats {
                    terms.append(Term.make(parameter.id, .repeated))
                }
            }
            return true
        }
        guard add(Parameter.standard(of: type)), add(custom[type] ?? []) else {
            return DerivedTerms(key: key, terms: nil)
        }
        if type == "Patient" {
            terms += NamePairs.terms(joining: terms) + TraceTerms.terms(of: resource, services)
        }
        // The node of a Subscription is a masked copy.
        let scan = (type == "Subscription" ? nil : references) ?? ReferenceScan(node.json)
        for target in scan.keys { terms.append(Term.referring(to: target)) }
        if scan.mayHaveOtherLinks || type == "Binary" {
            terms += ResourceLink.terms(of: node.json)
        }
        guard fits(), drain == nil else { return DerivedTerms(key: key, terms: nil) }
        terms.sort { $0.lexicographicallyPrecedes($1) }
        var distinct: Int = 1
        for at in 1..<terms.count where terms[at] != terms[distinct - 1] {
            terms.swapAt(distinct, at)
            distinct += 1
        }
        terms.removeLast(terms.count - distinct)
        return DerivedTerms(key: key, terms: terms)
    }

    /// The indexed parameters that have over 1,000 terms for a resource.
    package func largeParameters(of resource: JSONObject?) -> [Parameter] {
        guard let node = resource.flatMap({ FHIRNode(resource: .object($0)) }) else { return [] }
        return (Parameter.standard(of: node.type.name) + (custom[node.type.name] ?? [])).filter {
            parameter in
            var terms: [Bytes] = []
            return !unindexed.contains(parameter)
                && parameter.values(in: node, zone: zone).contains {
                    Term.add($0, id: parameter.id, withWords: true, to: &terms)
                    return terms.count > 1_000
                }
        }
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
