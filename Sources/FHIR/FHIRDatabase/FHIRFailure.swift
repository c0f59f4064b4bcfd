import FHIRCore
import FHIRPath
import FHIRSearch
import FHIRTerminology
import FHIRValidation
import JSON
import RecordModel
import WireProtocol

/// What went wrong with a request, and what its OperationOutcome says. `FHIRServer` chooses the HTTP status.
/// Diagnostics name ids, parameters and places. Those of validation also quote the resource, so they are never logged.
package struct FHIRFailure: Error, Sendable {
    package enum Kind: Hashable, Comparable, Sendable {
        /// The request cannot be understood, or asks for something that is not supported.
        case invalidRequest
        case unauthenticated
        /// The caller's scopes or the record policy forbid it.
        case denied
        /// The request's target does not exist, or is concealed from the caller.
        case missing
        /// The stored records or a concurrent write stand in the way.
        case conflicting
        /// The resource or the revision has been deleted, erased or compacted.
        case noLongerKept
        /// A condition that the caller has set does not hold.
        case unmetCondition
        case oversized
        /// The request is understood, and its content breaks a rule.
        case brokenRule
        case overQuota
        /// A record is damaged, or the program has a bug.
        case fault
        /// Nothing was done, and the same request may succeed later.
        case unavailable
        /// The write may or may not have been applied.
        case outcomeUnknown
        case noSpace
        /// A layer above the database has refused the request, with a number that only that layer interprets.
        case foreign(Int)
    }

    /// `http://hl7.org/fhir/issue-type`, those that are used here.
    package enum IssueCode: String, Sendable {
        case invalid, structure, required, value, processing, duplicate, deleted, conflict
        case exception, timeout, throttled, transient, incomplete, login, forbidden
        case noStore = "no-store"
        case lockError = "lock-error"
        case notSupported = "not-supported"
        case notFound = "not-found"
        case multipleMatches = "multiple-matches"
        case tooLong = "too-long"
        case tooCostly = "too-costly"
        case businessRule = "business-rule"
        case codeInvalid = "code-invalid"
    }

    /// What callers compare, in place of `diagnostics`.
    package enum Cause: Equatable, Sendable {
        /// The keyspace is one end of a mirror or of a move.
        case closed
        /// A deletion is refused because of this `Type/id`.
        case referredTo(by: String)
        /// A SearchParameter has a fault that published packages have too.
        case onlyAsDraft
        /// The request gets no more memory.
        case memory
    }

    package var cause: Cause?
    package var kind: Kind
    package var code: IssueCode
    package var diagnostics: String
    /// FHIRPath of the element that it is about.
    package var expression: String?
    /// The codings of the issue's `details`.
    package var details: JSONValue?
    /// The version that deleted the resource.
    package var version: Revision?
    /// The methods that the URL allows instead.
    package var allow: [String] = []
    package var retryAfterSeconds: Int?
    /// The store did not respond, and nothing was done.
    package var isStoreUnavailable = false
    /// `diagnostics` already says which partition is unavailable.
    var namesPartition = false
    /// `Database.transact` has used up its retries.
    package var isContended = false
    /// The validator's errors, which the OperationOutcome lists in place of `diagnostics`.
    package var issues: [ValidationIssue] = []
    /// `WWW-Authenticate`.
    package var challenge: String?
    /// For the audit log, with the `Type/id` that was asked for.
    package var isDeniedByScope = false
    package var deniedResource: String?
    /// With `WriteSet.mayRenew`: nothing was written, and the new ids should belong to this partition.
    var neededPartition: Int?

    package init(
        _ kind: Kind, _ code: IssueCode, _ diagnostics: String, expression: String? = nil,
        version: Revision? = nil, allow: [String] = [], retryAfterSeconds: Int? = nil
    ) {
        self.kind = kind
        self.code = code
        self.diagnostics = diagnostics
        self.expression = expression
        self.version = version
        self.allow = allow
        self.retryAfterSeconds = retryAfterSeconds
    }

    package init(_ error: RecordServiceError) {
        switch error {
        case .unavailable(let reason):
            self.init(
                .unavailable, .transient, "Not done, try again later: \(reason)",
                retryAfterSeconds: 1)
            isStoreUnavailable = true
        case .noMemory(let reason):
            self.init(.unavailable, .throttled, "Not done: \(reason)", retryAfterSeconds: 1)
            (cause, isStoreUnavailable) = (.memory, true)
        case .tooMuchMemory(let limit):
            self.init(
                .oversized, .tooCostly,
                "The request needs more than \(limit) bytes of memory, which is the limit for one under --request-memory-bytes. Split it, or lower _count"
            )
            cause = .memory
        case .outcomeUnknown(let reason):
            self.init(
                .outcomeUnknown, .timeout,
                "The outcome is unknown: the write may or may not have been applied (\(reason)). "
                    + "Read the resource before writing again.")
        case .tooLarge(let bytes, let limit):
            self.init(
                .oversized, .tooLong,
                "The write is too large: it has \(bytes) bytes, and the limit is \(limit). Send fewer or smaller resources"
            )
        case .refused(.restoring(RestoreProgress.notRestoredID)):
            self.init(
                .unavailable, .transient,
                "The base is unavailable, because it was not restored. An operator must restore it first",
                retryAfterSeconds: 60)
        case .refused(.restoring(let id)) where id.hasPrefix(RestoreProgress.standbyPrefix):
            self.init(
                .unavailable, .transient, "This cluster is a standby, and does not serve",
                retryAfterSeconds: 10)
        case .refused(.restoring):
            self.init(
                .unavailable, .transient,
                "The base is unavailable while a recovery point is being restored. Try again later",
                retryAfterSeconds: 10)
        case .refused(.indexRestoring):
            self.init(
                wrapping: SearchError(
                    .indexing,
                    "This request needs the search index, which is being built. GET $reindex shows the progress"
                ))
        case .refused(.closed):
            self.init(
                .unavailable, .transient,
                "This base is closed, because it is the source or target of a mirror or of a move into partitions. Use the active copy, or try again after the move",
                retryAfterSeconds: 1)
            cause = .closed
        case .refused(.locked):
            self.init(
                .unavailable(
                    reason:
                        "a transaction across partitions has locked the resources that the request needs"
                ))
        case .refused(.tooManyChanges):
            self.init(
                .unavailable, .transient,
                "The search failed because too many records changed while it ran. Try again, or narrow the search",
                retryAfterSeconds: 1)
        case .refused(.compacted), .refused(.futureRevision):
            self.init(
                .noLongerKept, .notFound,
                "The revision that the request reads is no longer available: start again from the first page"
            )
        case .refused(.changeTooLarge(let limit)):
            self.init(
                .oversized, .tooLong,
                "The write is too large: its changes exceed \(limit) bytes. Split it into smaller requests"
            )
        case .refused(.noSpace):
            self.init(
                .noSpace, .noStore,
                "The write was refused because a member has no space left. Reads and deletions still work. An operator must free or add disk space"
            )
        case .refused(let refusal):
            self.init(.fault, .exception, "Refused by the record store: \(refusal)")
        }
    }

    /// An error from a search, a terminology or a patch.
    package init(wrapping error: any Error) {
        switch error {
        case let failure as FHIRFailure: self = failure
        case let error as RecordServiceError: self.init(error)
        case let error as SearchError:
            switch error.kind {
            case .invalid: self.init(.invalidRequest, .value, error.message)
            case .unsupported, .unindexed: self.init(.invalidRequest, .notSupported, error.message)
            case .tooCostly: self.init(.invalidRequest, .tooCostly, error.message)
            case .indexing:
                self.init(
                    .unavailable, .transient, error.message, retryAfterSeconds: 5)
            case .expired: self.init(.noLongerKept, .tooCostly, error.message)
            case .damaged: self.init(.fault, .exception, error.message)
            case .forbidden: self = .insufficientScope(error.message)
            }
        case let error as TerminologyError:
            let kind: Kind =
                error.kind == .notFound
                ? .missing : error.kind == .tooCostly ? .brokenRule : .invalidRequest
            self.init(
                kind, IssueCode(rawValue: error.kind.rawValue) ?? .invalid, error.message,
                expression: error.expression)
            details = error.details
        case let error as PatchError:
            switch error.kind {
            case .malformed: self.init(.invalidRequest, .structure, error.message)
            case .notApplicable: self.init(.brokenRule, .processing, error.message)
            case .testFailed: self.init(.conflicting, .conflict, error.message)
            case .tooCostly: self.init(.brokenRule, .tooCostly, error.message)
            }
        default: self.init(.brokenRule, .processing, "\(error)")
        }
    }

    package static func contended(attempts: Int) -> FHIRFailure {
        var failure = FHIRFailure(
            .conflicting, .conflict,
            "The write was not applied: concurrent writes changed the resources that it depends on "
                + "\(attempts) times in a row. Try again")
        failure.isContended = true
        return failure
    }

    static func unavailable(partition: some BinaryInteger, of base: String, _ reason: String)
        -> FHIRFailure
    {
        var failure = FHIRFailure(.unavailable(reason: "partition \(base).\(partition): \(reason)"))
        failure.namesPartition = true
        return failure
    }

    package static func notUTF8(_ subject: String) -> FHIRFailure {
        FHIRFailure(
            .invalidRequest, .value,
            "\(subject) is not valid UTF-8. Send it as UTF-8; in a URL, a form or If-None-Exist, write Ü as %C3%9C"
        )
    }

    /// The same, told of one entry of a bundle.
    package func at(entry index: Int) -> FHIRFailure {
        var failure = self
        failure.diagnostics = "Entry \(index): \(diagnostics)"
        failure.expression = "Bundle.entry[\(index)]"
        for number in issues.indices {
            let path = issues[number].location.drop { $0 != "." }
            failure.issues[number].location = "Bundle.entry[\(index)].resource\(path)"
        }
        return failure
    }

    package var operationOutcome: JSONValue {
        guard issues.isEmpty else { return ValidationResult(issues).operationOutcome }
        var issue = JSONObject([
            "severity": "error", "code": .string(code.rawValue),
            "diagnostics": .string(diagnostics),
        ])
        if let details {
            issue.set(
                "details", to: ["coding": details, "text": .string(diagnostics)], after: "code")
        }
        if let expression { issue["expression"] = [.string(expression)] }
        switch cause {
        case .referredTo(let name):
            issue["extension"] = [
                ["url": "urn:spine:issue:referrer", "valueString": .string(name)]
            ]
        case .onlyAsDraft:
            issue["extension"] = [["url": "urn:spine:issue:only-as-draft", "valueBoolean": true]]
        case .closed, .memory, nil: break
        }
        return ["resourceType": "OperationOutcome", "issue": [.object(issue)]]
    }
}
