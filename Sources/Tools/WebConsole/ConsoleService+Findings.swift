import AccessControl
import AccessModel
import Diagnosis
import JSON
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import Surveys
import WireProtocol

extension ConsoleService {
    /// For each of a survey's rounds. It outlasts a read that waits for a lost quorum.
    private static let surveyTimeout: Duration = .seconds(5)

    /// The report of `spinectl doctor`, with the unreachable members' findings first. It needs no quorum.
    func findings(_ context: RequestContext) async throws -> HTTP1Response {
        let facts: ClusterFacts = try await survey(context).facts
        let report = Report(facts)
        let dead = Set(facts.members.filter { $0.endpoint.value == nil }.map(\.name))
        func isOfDeath(_ finding: Finding) -> Bool {
            finding.check == .members && finding.member.map(dead.contains) == true
        }
        let ordered: [Finding] =
            report.findings.filter(isOfDeath) + report.findings.filter { !isOfDeath($0) }
        let findings = ordered.map { finding -> JSONValue in
            [
                "check": .string(finding.check.rawValue),
                "severity": .string(finding.severity.rawValue),
                "summary": .string(finding.summary), "action": .string(finding.action),
                "runbook": .string(finding.runbook.path),
            ]
        }
        let gaps = report.gaps.map { gap -> JSONValue in
            ["check": .string(gap.check.rawValue), "reason": .string(gap.reason)]
        }
        var flags = JSONObject()
        for member in facts.members {
            flags["\(NodeID(member.id))"] =
                member.flags.map { .array($0.names.map { .string($0) }) } ?? .null
        }
        return .json([
            "findings": .array(findings), "unchecked": .array(gaps), "flags": .object(flags),
        ])
    }

    private func survey(_ context: RequestContext) async throws -> Survey {
        let admission = context.ticket as? Admission
        let metadata = RPCMetadata(
            forwarding: HTTPRequestOrigin(peer: nil, requestID: context.requestID), keyspace: nil,
            credentials: admission?.identity.map(Credentials.forwarded) ?? .missing)
        let mayMonitor: Bool = admission?.principal?.privileges.duties.contains(.monitor) ?? true
        let listed: [Etcdserverpb_Member] = try await store.zones(context).get().members.map {
            seat in
            var wire = Etcdserverpb_Member()
            (wire.id, wire.name, wire.isLearner) = (
                seat.member.id.rawValue, seat.member.name, seat.member.isLearner
            )
            (wire.peerUrls, wire.clientUrls) = (seat.member.peerURLs, seat.member.clientURLs)
            return wire
        }
        let contacts = await Survey.concurrently(Array(listed.indices)) {
            index -> Fact<MemberContact> in
            let node = NodeID(listed[index].id)
            guard let client = sources.connections(node) else {
                return .failure(Unavailable("this member has no connection to it"))
            }
            let withheld: [String: String] = PeerChannel.withheld(
                atLevel: node == store.member ? .six : store.clusterLevel, mayMonitor: mayMonitor)
            return await MemberContact.open(
                listed[index].peerUrls.first ?? "",
                PeerChannel(client: client, metadata: metadata, withheld: withheld),
                until: .now + Self.surveyTimeout)
        }
        return await Survey(
            of: listed, through: contacts.sorted { $0.key < $1.key }.map(\.value),
            timeout: Self.surveyTimeout)
    }
}
