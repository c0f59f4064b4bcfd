import RecordModel
import SpineClient
import Threading
import Transfers
import WireProtocol

/// A keyspace of a Spine cluster in a mirror.
package struct SpineParty: TransferParty, Sendable {
    private let client: SpineClient
    private let isSource: Bool

    package init(_ client: SpineClient, isSource: Bool) {
        self.client = client
        self.isSource = isSource
    }

    package func call(_ request: TransferRequest) throws -> TransferPage {
        try waitFor {
            try await Self.naming(isSource: isSource) { try await client.transfer(request) }
        }
    }

    /// Says which side has failed. The usual advice on credentials would name the target's options.
    package static func naming<Value>(isSource: Bool, _ call: () async throws -> Value) async throws
        -> Value
    {
        do { return try await call() } catch var error as SpineError {
            guard !error.isRevisionUnavailable else { throw error }
            if isSource, error.code == .refused, error.remedy != nil {
                throw OperatorError(
                    "the source: \(error); its user and certificates are given with the --from-… options"
                )
            }
            if error.remedy == nil {
                error.message = "the \(isSource ? "source" : "target"): \(error.message)"
            }
            throw error
        }
    }
}

extension SpineClient {
    /// Says whether a mirror or a move leaves a closed copy of this FHIR base, which no expunge would reach. The hold
    /// goes with the records to the side that opens.
    package func noteClosedCopy(exists: Bool) async throws(SpineError) {
        let name: String = RetentionHold.closedCopyName
        if exists {
            _ = try await hold(name, for: .seconds(366 * 86_400))
        } else if try await retention().holds.contains(where: { $0.name == name }) {
            try await releaseHold(name)
        }
    }

    package func clusterID() async throws(SpineError) -> UInt64 {
        let response: Etcdserverpb_MemberListResponse? = try await read(
            MethodPath.Cluster.memberList, Etcdserverpb_MemberListRequest())
        return response?.header.clusterID ?? 0
    }
}
