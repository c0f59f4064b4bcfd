import AccessModel
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension Database {
    /// The current version of a resource, as the caller may see it.
    ///
    /// - Throws: `noLongerKept` if it was deleted, `missing` if it never existed or is outside the scopes, and `denied` if the policy hides it.
    package func read(_ type: String, _ id: String, for permissions: SMARTPermissions = .read)
        async throws(FHIRFailure) -> SealedRecord
    {
        let key = KeptResource.key(type, id)
        let policy = policy
        if !isConfined(permissions, type), policy?.guards(type) != true,
            let record = try await record(key, unlessHolding: true),
            policy?.mayWithhold(record) != true
        {
            return SealedRecord(await tagged(record, metHolds: false), for: self)
        }
        let patient: String? = type == "Patient" && !isConfined(permissions, type) ? id : nil
        return try await marked(key, for: permissions, patient: patient) { view in
            guard
                let newest = try isConfined(permissions, type)
                    ? view.newestVersion(key) : view.lastVersion(of: key)
            else {
                throw FHIRFailure(.missing, .notFound, "\(type)/\(id) is not known")
            }
            return try Self.content(of: disclosed(newest, in: view))
        }
    }

    /// The resources of one `readAhead`, and their stored bytes. It leaves further ones out.
    package static let readAheadMax: Int = 50
    private static let readAheadBytesMax: Int = 256 << 10

    /// The results of `read` for several resources, by key, from one read and one lookup of their patients.
    ///
    /// It has only the resources that need no view and no tag, and none in a partitioned base. The caller reads the
    /// others singly, which also reports any failure.
    package func readAhead(_ names: ArraySlice<(type: String, id: String)>) async
        -> [Bytes: SealedRecord]
    {
        let policy: PolicyCheck? = self.policy
        var open: [Bytes] = []
        for (type, id) in names.prefix(Self.readAheadMax)
        where !isConfined(.read, type) && policy?.guards(type) != true {
            open.append(KeptResource.key(type, id))
        }
        guard hasWholeViews, !open.isEmpty else { return [:] }
        let keys: [Bytes] = open
        let stored: [Record]? = try? await replica.withReader {
            (reader: RecordReader) throws -> ([Record], bytes: Int) in
            let marker: HoldMarker? = try HoldMarker(in: reader)
            var (records, bytes): ([Record], Int) = ([], 0)
            for key in keys where marker?.concerns(key) != true {
                guard let record = try reader.record(key) else { continue }
                bytes += record.value.count
                guard bytes <= Self.readAheadBytesMax else { break }
                records.append(record)
            }
            // The caller is charged for each record when it uses it.
            return (records, 0)
        }
        let shown: [Record] = (stored ?? []).filter { policy?.mayWithhold($0) != true }
        var sealed: [Bytes: SealedRecord] = [:]
        for record in await withoutNotices(shown) {
            sealed[record.key] = SealedRecord(record, for: self)
        }
        return sealed
    }

    /// - Parameter version: a versionId.
    package func read(_ type: String, _ id: String, version: String) async throws(FHIRFailure)
        -> SealedRecord
    {
        let key = KeptResource.key(type, id)
        let unknown = FHIRFailure(.missing, .notFound, "\(type)/\(id) has no such version")
        guard let revision = EntityTag.version(version), revision.rawValue < .max else {
            throw unknown
        }
        return try await marked(key, for: .read) { view in
            if let found = try view.lastVersion(of: key, before: revision.next),
                found.modRevision == revision, try view.shows(found)
            {
                return try Self.content(of: disclosed(found, in: view))
            }
            if let promised = try view.promisedVersion(of: key, revision)?.version {
                return try Self.content(of: disclosed(promised, in: view))
            }
            if isConfined(.read, type) { throw FHIRFailure.concealed(key) }
            guard try view.isKnownToBeCompacted(revision) else { throw unknown }
            throw FHIRFailure(
                .missing, .notFound,
                "This version of \(type)/\(id) is no longer kept, because the history was compacted. _history lists the remaining versions"
            )
        }
    }

    /// Reads a record, and adds the tags for its patient's marks.
    ///
    /// - Parameter patient: the id of a Patient whose marks a `missing` or `noLongerKept` reports, since an undone write may have created it.
    private func marked(
        _ key: Bytes, for permissions: SMARTPermissions, patient: String? = nil,
        _ body: @escaping @Sendable (SearchView) throws -> Record
    ) async throws(FHIRFailure) -> SealedRecord {
        let found: ShownRecord = try await withView(
            for: permissions, isOptimistic: true, isBrief: FHIRContext.isOnLoop
        ) { view in
            view.checkForReview(key)
            do {
                let record: Record = try body(view)
                return ShownRecord(result: .success(record), metHolds: view.holdReads != nil)
            } catch let failure as FHIRFailure
                where patient != nil && view.holdReads != nil
                && [.missing, .noLongerKept].contains(failure.kind)
            {
                return ShownRecord(result: .failure(failure), metHolds: true)
            }
        }
        switch found.result {
        case .success(let record):
            return SealedRecord(await tagged(record, metHolds: found.metHolds), for: self)
        case .failure(var failure):
            for mark in await notices(on: [patient.map { [$0] } ?? []], metHolds: true)[0] {
                failure.diagnostics += ". \(mark.notice)"
            }
            throw failure
        }
    }

    /// For the preconditions of a write: the current version, unless the resource is missing or outside the scopes.
    package func versionInScope(
        _ type: String, _ id: String, asOf criteria: WriteGuard? = nil,
        for permissions: SMARTPermissions
    ) async throws(FHIRFailure) -> Revision? {
        let key = KeptResource.key(type, id)
        let snapshot = PartitionSnapshot(revisions: criteria?.revisions ?? [:])
        guard isConfined(permissions, type) else {
            return try await record(key, at: snapshot)?.modRevision
        }
        return try await ViewRunner(unscreened, at: snapshot).run(
            ViewOptions(permissions: permissions)
        ) { try $0.resource(key)?.record.modRevision }.value
    }

    /// The resource that an operation names.
    func instance(_ type: String, _ id: String, version: String? = nil, in view: SearchView)
        throws -> Resource
    {
        let key = KeptResource.key(type, id)
        if view.isConfined(type) { _ = try view.newestVersion(key) }
        if let version {
            guard let revision = EntityTag.version(version),
                let found = try view.resource(key, version: revision)
            else { throw FHIRFailure(.missing, .notFound, "\(type)/\(id) has no such version") }
            return found
        }
        if let found = try view.resource(key) { return found }
        guard let last = try view.lastVersion(of: key) else {
            throw FHIRFailure(.missing, .notFound, "\(type)/\(id) is not known")
        }
        _ = try disclosed(last, in: view)
        throw FHIRFailure(.noLongerKept, .deleted, "\(type)/\(id) was deleted")
    }

    private static func content(of version: RecordVersion) throws(FHIRFailure) -> Record {
        guard let record = version.content else {
            throw FHIRFailure(
                .noLongerKept, .deleted,
                "\(String(decoding: version.key, as: UTF8.self)) was deleted",
                version: version.modRevision)
        }
        return record
    }
}

extension SearchView {
    /// The newest version, or the one before it if that is a deletion. It disregards the scopes and the policy.
    func lastContent(of key: Bytes) throws -> JSONObject? {
        guard let newest = try lastVersion(of: key) else { return nil }
        return try
            (newest.content == nil ? lastVersion(of: key, before: newest.modRevision) : newest)?
            .parsedContent
    }
}

private struct ShownRecord: Sendable, HoldsRecords {
    var result: Result<Record, FHIRFailure>
    var metHolds: Bool
    var bytesRead: Int { (try? result.get())?.bytesRead ?? 0 }
}

extension Record: HoldsRecords {
    package var bytesRead: Int { value.count }
}
