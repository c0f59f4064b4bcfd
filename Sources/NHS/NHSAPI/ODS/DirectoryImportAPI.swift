import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import RecordModel

/// The operators' side of the directory, which `spinectl ods` calls. An import is one transaction.
struct DirectoryImportAPI: FHIRFacade {
    static let scope = "system/*.cud"
    private static let options = ["complete", "replace", "allowOlder", "dryRun"]

    let base: String
    let service = NHSService.ods
    let mount = "/organisation-data-terminology-api/lists"
    let contentType = "application/json"

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        guard request.path.allSatisfy(\.isEmpty), ["GET", "POST"].contains(request.method) else {
            throw ServiceError(
                .unsupportedService, "The operations are GET and POST, without a path")
        }
        guard request.method == "POST" else {
            return FacadeOperation("ods-status") {
                try request.requireNoQuery(.invalidValue)
                return { store, _ in try await Self.status(store) }
            }
        }
        var operation = FacadeOperation("ods-import", isWrite: true) {
            guard request.grant.allowsAll([.create, .update, .delete], of: nil),
                request.grant.scopes.allSatisfy({ $0.context == .system })
            else {
                throw ServiceError(
                    .accessDenied,
                    "An import needs the scope \(Self.scope), or write access to keyspace \(base)")
            }
            try request.requireNoQuery(.invalidValue)
            return { store, body in
                try await EventLoopExecutor.leave {
                    try await Self.load(JSONValue(body: body, .invalidValue), store)
                }
            }
        }
        operation.takesLargeBody = true
        return operation
    }

    func response(for error: any Error) -> FacadeResponse {
        ServiceError(error, invalid: .invalidValue).response(system: DemographicsAPI.codeSystem)
    }

    private static func status(_ store: ResourceStore) async throws -> FacadeResponse {
        let directory = try await store.directory().directory
        let lists: [JSONValue] = Organisation.Kind.allCases.map { kind in
            let list = summary(directory.lists[kind] ?? OrganisationList(kind), store)
            return directory.damaged.contains(kind) ? list.with("state", "damaged") : list
        }
        return FacadeResponse(200, ["lists": .array(lists)])
    }

    private static func load(_ body: JSONValue, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        let flags: [JSONValue] = [true, false]
        guard let text = body["csv"]?.string, let members = body.object?.members,
            members.allSatisfy({
                $0.name == "csv" || options.contains($0.name) && flags.contains($0.value)
            })
        else {
            throw ServiceError(
                .invalidValue,
                "The body must have the text csv, and may have the booleans \(options.joined(separator: ", "))"
            )
        }
        let file = try OrganisationFile(text)
        let isComplete: Bool? = body["complete"].map { $0 == true }
        var notes = file.notes
        if isComplete == nil, file.organisations.count >= OrganisationList.nationalRowsMin,
            let last = file.organisations.keys.max()
        {
            notes.append(
                "its \(file.organisations.count) rows are taken as the national list up to \(last): an earlier code that it lacks is refused, and a later one gets a warning. Check that the file is whole, and give --complete to confirm it"
            )
        }
        return try await store.transact { () -> FacadeResponse? in
            let copy = try await store.directory()
            let old = copy.directory.lists[file.kind] ?? OrganisationList(file.kind)
            let (new, counts, stepBack) = old.importing(
                file, isComplete: isComplete, replaces: body["replace"] == true,
                at: Moment.instant(microseconds: store.now))
            if let stepBack, body["allowOlder"] != true {
                throw ServiceError(
                    .invalidValue,
                    "\(stepBack). Import ODS's current file, or give --allow-older (allowOlder in the API) if this one is right"
                )
            }
            if let changes = try new.map({ try saving($0, over: copy) }), body["dryRun"] != true {
                guard try await store.commit(changes) != nil else { return nil }
                // This member's checks then use it at once. The import is done even if the read fails.
                _ = try? await store.directory()
            }
            let list = new ?? old
            var remarks = notes
            if !counts.reopened.isEmpty {
                remarks.append(
                    "closed organisations that it reopens: \(OrganisationList.naming(counts.reopened))"
                )
            }
            if isComplete == true, list.dated == nil {
                remarks.append(
                    "its age is not checked, because it has fewer than \(OrganisationList.datedRowsMin) rows or no dates"
                )
            }
            return FacadeResponse(
                200,
                summary(list, store).with("counts", json(counts))
                    .with("notes", .array(remarks.map(JSONValue.string))))
        }
    }

    private static func saving(_ list: OrganisationList, over copy: DirectoryCopy) throws
        -> ResourceStore.Changes
    {
        var (changes, bytes) = (ResourceStore.Changes(), 0)
        let head = list.kind.headKey
        changes.require(head, at: copy.heads.first { $0.key == head }?.modRevision)
        for (key, value) in list.records {
            bytes += value.serialized().count
            changes.put(record: key, value)
        }
        guard bytes <= OrganisationFile.bytesMax else {
            throw ServiceError(
                .tooManyValues,
                "The \(list.organisations.count) organisations of \(list.kind.rawValue) would exceed \(OrganisationFile.bytesMax >> 20) MiB"
            )
        }
        return changes
    }

    private static func summary(_ list: OrganisationList, _ store: ResourceStore) -> JSONValue {
        let state = list.state(at: store.now)
        let summary: JSONValue = [
            "list": .string(list.kind.rawValue), "state": .string(state),
            "organisations": .number("\(list.organisations.count)"),
        ]
        return summary.with("completed", list.completed.map(JSONValue.string))
            .with("dated", list.dated.map(JSONValue.string))
    }

    private static func json(_ counts: OrganisationList.Counts) -> JSONValue {
        let all: KeyValuePairs<String, Int> = [
            "added": counts.added, "changed": counts.changed, "closed": counts.closed,
            "unchanged": counts.unchanged, "kept": counts.kept, "removed": counts.removed,
            "reopened": counts.reopened.count,
        ]
        return .object(JSONObject(all.map { JSONObject.Member($0.key, .number("\($0.value)")) }))
    }
}
