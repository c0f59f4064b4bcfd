import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import ResourceLimits

extension FHIRService {
    /// FHIR R4 "RESTful API", history of an instance, a type or the system: newest first, deletions included.
    func history(_ type: String?, _ id: String?, _ request: FHIRRequest) async throws(FHIRFailure)
        -> FHIRAnswer
    {
        let paging = try Paging(request.query, limits)
        let shape = try ResultShape(request.query, types: type.map { [$0] } ?? [])
        let path = [type, id].compactMap(\.self).joined(separator: "/")
        let page = try await History(db).page(
            type, id, query: request.query, count: shape.isCountOnly ? 0 : paging.count,
            token: paging.token)
        var answer = FHIRAnswer(status: 200)
        if page.hasWithheld { answer.warning = HoldScreen.notice }
        var entries: [JSONValue] = []
        try await MemoryCharge.take(treesOf: page.versions.compactMap(\.content))
        let stored: [StoredResource?] = try page.versions.map { version throws(FHIRFailure) in
            guard let record = version.content else { return nil }
            return try StoredResource(record)
        }
        // Only what the caller is shown leads to a patient.
        let patients: [Set<String>] = zip(page.versions, stored).map { version, resource in
            resource.map { Database.patients(of: $0.tree) }
                ?? ResourceKey(version.key).flatMap { $0.type == "Patient" ? [$0.id] : nil } ?? []
        }
        let notices: [[RecoveryHold.Reason]] = await db.notices(
            on: patients, metHolds: page.hasWithheld)
        for (number, version) in page.versions.enumerated() {
            guard let key = ResourceKey(version.key) else { continue }
            answer.bytesRead += version.content?.value.count ?? 0
            entries.append(
                entry(version, stored[number], key, notices[number], request.base, shape))
        }
        var bundle = JSONObject(["resourceType": "Bundle", "type": "history"])
        if paging.token == nil, page.next == nil { bundle["total"] = .number(String(page.count)) }
        let used = request.query.filter {
            HistoryFilter.names.contains($0.name) && $0.name != "_count" && $0.name != "_page"
        }
        bundle["link"] = paging.links(
            [request.base, path, "_history"].filter { $0 != "" }.joined(separator: "/"), used,
            next: page.next)
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        answer.body = .object(
            RecoveryHold.tagging(bundle, withNotices: page.hasWithheld ? [HoldScreen.notice] : []))
        answer.noteInBundle(
            Database.ordered(
                Array(notices.joined()),
                isOnePatient: id != nil || Set(patients.joined()).count == 1))
        return answer
    }

    private func entry(
        _ version: RecordVersion, _ stored: StoredResource?, _ key: ResourceKey,
        _ notices: [RecoveryHold.Reason], _ base: String, _ shape: ResultShape
    ) -> JSONValue {
        let (type, id) = (key.type, key.id)
        var entry = JSONObject(["fullUrl": .string("\(base)/\(type)/\(id)")])
        // Clients compare a history's resources with those that they wrote, so the notices stand beside them.
        let texts: [String] = notices.filter { $0.tags(type) }.map(\.notice)
        var outcome: JSONValue? =
            texts.isEmpty
            ? nil : BundleEntry.outcome(warning: texts.joined(separator: ". "), .incomplete)
        if let record = version.content, stored == nil {
            outcome = BundleEntry.outcome(
                warning: StoredResource.overwritten(record).diagnostics, .deleted)
        }
        let status: Int
        if let stored {
            entry["resource"] = shape.apply(to: stored.rendered)
            let term = stored.record.terms.first { $0.name == KeptResource.methodTerm }
            let method = term.map { String(decoding: $0.value, as: UTF8.self) } ?? "PUT"
            entry["request"] = [
                "method": .string(method),
                "url": .string(method == "POST" ? type : "\(type)/\(id)"),
            ]
            status = stored.record.version == 1 ? 201 : 200
        } else {
            entry["request"] = ["method": "DELETE", "url": .string("\(type)/\(id)")]
            status = 204
        }
        var response = JSONObject([
            "status": .string(StatusLine.text(status)),
            "etag": .string(EntityTag.text(version.modRevision)),
            "lastModified": .string(
                Moment.instant(microseconds: version.timestamp.microseconds)),
        ])
        if let first = version.authorship.first {
            let time = Moment.instant(microseconds: first.time.microseconds)
            response["extension"] = [
                ["url": "urn:spine:replay:version", "valueId": .string("\(first.revision)")],
                ["url": "urn:spine:replay:time", "valueInstant": .string(time)],
            ]
        }
        if let outcome { response["outcome"] = outcome }
        entry["response"] = .object(response)
        return .object(entry)
    }
}

extension FHIRAnswer {
    /// A history or a document cannot hold an OperationOutcome, so its Bundle gets the tags.
    mutating func noteInBundle(_ marks: [RecoveryHold.Reason]) {
        guard !marks.isEmpty, let bundle = body?.object else { return }
        body = .object(RecoveryHold.tagging(bundle, with: marks))
        warning = ((warning.map { [$0] } ?? []) + marks.map(\.notice)).joined(separator: ". ")
    }
}
