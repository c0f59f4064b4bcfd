import SpineFHIR
import BackupRepository
import FHIRCore
import Foundation
import JSON
import Primitives
import RecordModel
import RecoveryRepository

/// Checks a restored FHIR keyspace: that resources parse, that local references resolve, and that the server finds
/// samples of them.
final class FHIRInspection {

    private static let typesSampled = 20

    private struct Sample {
        var key: ResourceKey
        var version: Revision
        /// A search that must find it.
        var query: String?
        var hasDocuments: Bool
    }

    /// Keys of resources with an empty value, and targets of references with one byte.
    private let targets: ExternalSorter
    private var counts: [String: Int] = [:]
    private var samples: [String: Sample] = [:]
    private(set) var unreadable = 0
    var hasHolds = false
    var resources: Int { counts.values.reduce(0, +) }

    init(scratch: String) { targets = ExternalSorter(scratch: scratch) }

    func add(_ record: Record) throws {
        guard let key = ResourceKey(record.key) else { return }
        counts[key.type, default: 0] += 1
        try targets.add(key: record.key[...])
        guard let resource = try? JSONParser.parse(record.value),
            resource["resourceType"]?.string == key.type
        else {
            unreadable += 1
            return
        }
        // A bundle's references may resolve within the bundle.
        if key.type != "Bundle" { try addReferences(in: resource) }
        // Reservoir sampling: each resource of a type is equally likely to be chosen.
        guard Int.random(in: 0..<counts[key.type, default: 1]) == 0 else { return }
        var query: String?
        if let patient = (resource["subject"] ?? resource["patient"])?["reference"]?.string,
            Self.target(patient)?.type == "Patient"
        {
            query = "patient=\(Self.escaped(patient))"
        } else if let value = resource["identifier"]?.array?.first?["value"]?.string,
            !value.contains(where: "\\,|$".contains)
        {
            query = "identifier=\(Self.escaped(value))"
        }
        samples[key.type] = Sample(
            key: key, version: record.modRevision, query: query,
            hasDocuments: StoredDocument.areNamed(in: record.terms))
    }

    private static func target(_ reference: String) -> ResourceKey? {
        guard case .relative(let type, let id, _) = ReferenceTarget(reference) else { return nil }
        return ResourceKey(Bytes("\(type)/\(id)".utf8))
    }

    private static func escaped(_ text: String) -> String {
        text.utf8.map { "%" + Hex.encode([$0]) }.joined()
    }

    private func addReferences(in value: JSONValue) throws {
        for element in value.array ?? [] { try addReferences(in: element) }
        for member in value.object?.members ?? [] {
            if member.name == "reference", let target = member.value.string.flatMap(Self.target) {
                try targets.add(key: Bytes("\(target.type)/\(target.id)".utf8)[...], value: [1])
            } else {
                try addReferences(in: member.value)
            }
        }
    }

    func references() throws -> (total: Int, dangling: Int) {
        let cursor = try targets.cursor()
        var (total, dangling, pending, exists) = (0, 0, 0, false)
        var current: ArraySlice<UInt8> = []
        while let (key, value) = try cursor.next() {
            if key != current {
                if !exists { dangling += pending }
                (current, pending, exists) = (key, 0, false)
            }
            exists = exists || value.isEmpty
            pending += value.count
            total += value.count
        }
        return (total, dangling + (exists ? 0 : pending))
    }

    /// For the commonest types: a read, a count, and a search by patient or identifier.
    ///
    /// - Returns: the failures name only the type and the kind of request.
    func search(at base: String, token: String, deadline: ContinuousClock.Instant) async throws -> (
        requests: Int, failures: [String]
    ) {
        var settings = FHIRClient.Settings()
        // The client waits while the server rebuilds its search index.
        settings.timeout = max(.seconds(120), deadline - .now)
        settings.authentication = .token(token)
        let client = try FHIRClient(endpoints: [base], settings: settings)
        var (requests, failures) = (0, [String]())
        for (type, count) in counts.sorted(by: { ($1.value, $0.key) < ($0.value, $1.key) }).prefix(
            Self.typesSampled)
        {
            guard let sample = samples[type] else { continue }
            // The node has no document bucket, and a history needs none.
            let suffix: String = sample.hasDocuments ? "/_history?_count=1" : ""
            func isSample(_ body: JSONValue?) -> Bool {
                let found = sample.hasDocuments ? body?["entry"]?.array?.first?["resource"] : body
                return found?["meta"]?["versionId"]?.string == "\(sample.version)"
            }
            var probes: [(name: String, path: String, holds: (JSONValue?) -> Bool)] = [
                ("read", "\(type)/\(sample.key.id)\(suffix)", isSample),
                ("count", "\(type)?_summary=count", { $0?["total"] == .number("\(count)") }),
            ]
            if let query = sample.query {
                probes.append(
                    (
                        "search", "\(type)?\(query)&_summary=count",
                        { ![nil, .number("0")].contains($0?["total"]) }
                    ))
            }
            for probe in probes {
                var (status, body): (Int, JSONValue?) = (200, nil)
                do { body = try await client.json(at: probe.path) } catch {
                    guard let refusal = error.status else { throw error }
                    status = refusal
                }
                // The type lacks the parameter, or the server finds the search too costly at this size.
                if status == 400, probe.name != "read" { continue }
                requests += 1
                if status != 200 || !probe.holds(body) {
                    failures.append("\(probe.name) of \(type) (HTTP \(status))")
                }
            }
        }
        return (requests, failures)
    }

}
