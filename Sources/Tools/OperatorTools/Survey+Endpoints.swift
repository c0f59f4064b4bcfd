import Diagnosis
import NIOCore
import SpineClient
import Surveys
import SwiftProtobuf
import WireProtocol

extension Survey {
    /// There are three rounds, each concurrent and limited by the client's timeout: the given endpoints,
    /// the other URLs in the member list, and then the details of each member.
    ///
    /// - Throws: `SpineError` if an endpoint is malformed, or the TLS files cannot be used.
    package static func take(endpoints: [String], settings: SpineClient.Settings) async throws
        -> Survey
    {
        await (try SpineClient(endpoints: endpoints, settings: settings)).close()
        let given = endpoints.map { url($0, settings) }.uniqued
        var contacts = await concurrently(given) {
            await ClientChannel.contact($0, settings, expecting: nil)
        }
        let responded = given.compactMap { contacts[$0]?.value }
        let cluster = responded.first?.cluster
        let ours = responded.filter { $0.cluster == cluster }
        // A member that was cut off or removed has an old list.
        let source = ours.filter { $0.members.value != nil }.max {
            systemIndex($0) < systemIndex($1)
        }
        let listed = source?.members.value?.members ?? standIns(for: ours)

        let advertised = listed.flatMap(\.clientUrls).map { url($0, settings) }.uniqued
        let origin = source?.endpoint ?? ""
        let others = await concurrently(advertised.filter { contacts[$0] == nil }) {
            url -> Fact<MemberContact> in
            if let reason = objection(to: url, learnedFrom: origin) {
                return .failure(Unavailable(reason))
            }
            return await ClientChannel.contact(url, settings, expecting: cluster)
        }
        contacts.merge(others) { first, _ in first }

        let chosen = listed.map { member in
            choose(
                for: member.id, of: cluster, own: member.clientUrls.map { url($0, settings) },
                given: given, contacts)
        }
        var survey = await Survey(of: listed, through: chosen, timeout: settings.timeout)
        for contact in contacts.values {
            await (contact.value?.channel as? ClientChannel)?.client.close()
        }

        if source == nil {
            survey.memberListFailure = ours.first?.members.reason ?? "no member responded"
        }
        survey.strayEndpoints = given.compactMap { endpoint in
            let reason: String? =
                switch contacts[endpoint] {
                case .failure(let error)? where !advertised.contains(endpoint): error.reason
                case .success(let contact)? where contact.cluster != cluster:
                    "it belongs to another cluster, \(String(contact.cluster, radix: 16))"
                case .success(let contact)?
                where !listed.contains(where: { $0.id == contact.member }):
                    "it is not in the cluster's member list"
                default: nil
                }
            return reason.map { (endpoint, $0) }
        }
        return survey
    }

    /// A member's own URLs come first: a given endpoint may be a load balancer, whose connections
    /// lead to different members.
    private static func choose(
        for member: UInt64, of cluster: UInt64?, own: [String], given: [String],
        _ contacts: [String: Fact<MemberContact>]
    ) -> Fact<MemberContact> {
        let found = (own + given).compactMap { contacts[$0]?.value }.first {
            $0.member == member && $0.cluster == cluster
        }
        if let found { return .success(found) }
        guard let url = own.first else {
            return .failure(Unavailable("it has never started, so it has no client URL"))
        }
        return .failure(Unavailable(contacts[url]?.reason ?? "another member responds at \(url)"))
    }

    /// Why a URL from the member list must not be contacted.
    static func objection(to url: String, learnedFrom origin: String) -> String? {
        if origin.hasPrefix("https://") || origin.hasPrefix("unixs://"), url.hasPrefix("http://") {
            return "its URL \(url) has no TLS, unlike the given endpoint"
        }
        guard isLocal(url), !isLocal(origin) else { return nil }
        return "its URL \(url) is valid only on its own host"
    }

    private static func isLocal(_ url: String) -> Bool {
        if url.hasPrefix("unix://") || url.hasPrefix("unixs://") { return true }
        guard let host = try? SpineClient.address(of: url).host.lowercased() else { return false }
        guard let address = (try? SocketAddress(ipAddress: host, port: 0))?.ipAddress else {
            return host == "localhost"
        }
        return address.hasPrefix("127.") || ["::1", "::", "0.0.0.0"].contains(address)
    }

    /// With a scheme and without a final slash, so that equal endpoints compare equal.
    private static func url(_ endpoint: String, _ settings: SpineClient.Settings) -> String {
        guard let address = try? SpineClient.address(of: endpoint), address.port != 0 else {
            return endpoint
        }
        let scheme = address.isSecure ?? (settings.security != nil) ? "https" : "http"
        let host = address.host.contains(":") ? "[\(address.host)]" : address.host
        return "\(scheme)://\(host):\(address.port)"
    }

    private static func systemIndex(_ contact: MemberContact) -> Double {
        contact.metrics.parsed.value?.value(
            "etcd_server_proposals_applied_total", ["keyspace": "system"]) ?? 0
    }

    private static func standIns(for contacts: [MemberContact]) -> [Etcdserverpb_Member] {
        contacts.map(\.member).uniqued.map { id in
            let endpoint = contacts.first { $0.member == id }?.endpoint ?? ""
            return Etcdserverpb_Member.with { ($0.id, $0.name) = (id, endpoint) }
        }
    }
}

extension Array where Element: Hashable {
    /// In the same order, without repetitions.
    var uniqued: [Element] {
        var seen: Set<Element> = []
        return filter { seen.insert($0).inserted }
    }
}
