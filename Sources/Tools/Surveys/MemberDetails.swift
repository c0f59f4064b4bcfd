import Diagnosis
import Foundation
import SwiftProtobuf
import WireProtocol

/// The responses of one member in the last round of a survey. None of the requests reads a record.
package struct MemberDetails: Sendable {
    package let contact: MemberContact
    package let metrics: Fact<String>
    package let version: Fact<String>
    let readFailure: Fact<String?>
    package let zones: Fact<Spine_V1_ZonesResponse>
    package let states: Fact<Spine_V1_MembersResponse>
    package let clocks: Fact<Spine_V1_ClocksResponse>
    package let alarms: Fact<Etcdserverpb_AlarmResponse>
    package let upgrade: Fact<Spine_V1_UpgradeResponse>
    let keyspaces: Fact<Spine_V1_KeyspacesResponse>
    package let backup: Fact<Spine_V1_BackupStatus>
    /// This machine's time, in seconds since 1970, before and after the backup status was read.
    let backupTime: (sent: Double, received: Double)

    static func fetch(from contact: MemberContact, timeout: Duration) async -> MemberDetails {
        let deadline = ContinuousClock.now + timeout
        async let metrics = laterMetrics(contact, timeout: timeout)
        async let version = contact.channel.get("/version", until: deadline).text
        async let read = read(contact, until: deadline)
        async let zones: Fact<Spine_V1_ZonesResponse> = contact.ask(
            MethodPath.Zones.get, Spine_V1_ZonesRequest(), until: deadline)
        async let states: Fact<Spine_V1_MembersResponse> = contact.ask(
            MethodPath.Members.get, Spine_V1_MembersRequest(), until: deadline)
        async let clocks: Fact<Spine_V1_ClocksResponse> = contact.ask(
            MethodPath.Clocks.get, Spine_V1_ClocksRequest(), until: deadline)
        async let alarms: Fact<Etcdserverpb_AlarmResponse> = contact.ask(
            MethodPath.Maintenance.alarm, Etcdserverpb_AlarmRequest(), until: deadline)
        async let upgrade: Fact<Spine_V1_UpgradeResponse> = contact.ask(
            MethodPath.Upgrade.status, Spine_V1_UpgradeRequest(), until: deadline)
        async let keyspaces: Fact<Spine_V1_KeyspacesResponse> = contact.ask(
            MethodPath.Keyspaces.list,
            Spine_V1_ListKeyspacesRequest.with {
                ($0.serializable, $0.withAuditGroups) = (true, true)
            }, until: deadline)
        let sent = Date().timeIntervalSince1970
        let backup: Fact<Spine_V1_BackupStatus> = await contact.ask(
            MethodPath.Backup.status, Spine_V1_BackupRequest(), until: deadline)
        let received = Date().timeIntervalSince1970
        return await MemberDetails(
            contact: contact, metrics: metrics, version: version, readFailure: read, zones: zones,
            states: states, clocks: clocks, alarms: alarms, upgrade: upgrade, keyspaces: keyspaces,
            backup: backup,
            backupTime: (sent, received))
    }

    private static func laterMetrics(_ contact: MemberContact, timeout: Duration) async -> Fact<
        String
    > {
        try? await Task.sleep(for: .seconds(ClusterFacts.sampleSeconds))
        return await contact.channel.get("/metrics", until: .now + timeout).text
    }

    /// The probe has etcd's format, which has no place for a cause, so every release must keep this text.
    var isRestoring: Bool { readFailure == .success("a keyspace is being restored") }

    /// The readiness probe reads the keyspaces `default` and `fhir`, and needs no permission on any
    /// key. The member list reads `system`.
    private static func read(_ contact: MemberContact, until deadline: ContinuousClock.Instant)
        async -> Fact<String?>
    {
        let request = Etcdserverpb_MemberListRequest.with { $0.linearizable = true }
        async let system: Fact<Etcdserverpb_MemberListResponse> = contact.ask(
            MethodPath.Cluster.memberList, request, until: deadline)
        switch await contact.channel.get("/readyz/linearizable_read", until: deadline) {
        case .success(let response) where response.status == 200:
            let reason = await system.reason
            return .success(contact.members.value == nil ? nil : reason)
        case .success(let response) where response.status == 503:
            let line = response.body.prefix(200).prefix { !$0.isNewline }
            return .success(String(line.trimmingPrefix("[-]linearizable_read failed: ")))
        case .success(let response): return .failure(Unavailable(response: response))
        case .failure(let error): return .now < deadline ? .failure(error) : .success(error.reason)
        }
    }
}
