import RecordModel
import Diagnosis
import Foundation
import WireProtocol

extension Survey {
    package var facts: ClusterFacts {
        var facts = ClusterFacts(now: time.timeIntervalSince1970)
        let upgrade: Fact<Spine_V1_UpgradeResponse> = first { $0.upgrade }
        let levels: [Spine_V1_UpgradeMember] = upgrade.value?.members ?? []
        let states = first(\.states).value
        facts.members = members.map { member in
            var facts = member.facts
            facts.health = states?.members.first { $0.id == member.listed.id }?.voter.health
            facts.supportedLevel = levels.first {
                $0.id == member.listed.id && $0.supportedLevel > 0
            }.map {
                Double($0.supportedLevel)
            }
            return facts
        }
        (facts.memberListFailure, facts.strayEndpoints) = (memberListFailure, strayEndpoints)
        facts.isUpgradeHeld = upgrade.map(\.held)
        facts.backup = first(\.backup).map(BackupFacts.init)
        if let status = first(\.backup).value, status.hasDocuments {
            facts.documents = DocumentFacts(status.documents)
        }
        let reported = Dictionary((states?.groupFacts ?? []).map { ($0.name, $0) }) { first, _ in
            first
        }
        facts.reportedBuiltInGroups = KeyspaceID.all.compactMap { reported[$0.name] }
        let rule = first(\.zones).value ?? Spine_V1_ZonesResponse()
        let zonesMin: Int? = rule.overridden ? 1 : rule.wanted == 0 ? nil : Int(rule.wanted)
        facts.keyspaces = first(\.keyspaces).map { response in
            response.keyspaces.liveGroups.filter { !$0.builtIn }.map {
                KeyspaceFacts($0, reported[$0.name] ?? GroupFacts($0, zonesMin: zonesMin))
            }
        }
        facts.zones = first(\.zones).map { wire in
            var zones = ZoneFacts()
            for member in wire.members { zones.zones[member.id] = member.zone }
            let all = responders.compactMap(\.zones.value)
            zones.responding = Set(all.flatMap(\.members).filter(\.answers).map(\.id))
            zones.required = Int(wire.inForce)
            (zones.isOverridden, zones.isWaiting) = (wire.overridden, wire.waiting)
            return zones
        }
        facts.clockAheadSeconds = responders.compactMap(\.clockAheadSeconds).min {
            abs($0) < abs($1)
        }
        return facts
    }

    /// The members that reach a quorum come first, because they know the cluster's present state.
    private var responders: [MemberDetails] {
        let all = members.compactMap(\.details.value)
        return all.filter(\.reachesQuorum) + all.filter { !$0.reachesQuorum }
    }

    private func first<Value>(_ fact: (MemberDetails) -> Fact<Value>) -> Fact<Value> {
        let all = responders.map(fact)
        return all.first { $0.value != nil } ?? all.first
            ?? .failure(Unavailable("no member responded"))
    }
}

extension Survey.Member {
    fileprivate var facts: MemberFacts {
        var facts = MemberFacts(id: listed.id, name: listed.name)
        (facts.peerURLs, facts.clientURLs) = (listed.peerUrls, listed.clientUrls)
        facts.isLearner = listed.isLearner
        facts.endpoint = details.map(\.contact.endpoint)
        facts.earlierMetrics = details.value?.contact.metrics.parsed.value
        facts.metrics = details.flatMap(\.metrics).parsed
        facts.readFailure = details.flatMap(\.readFailure)
        facts.isRestoring = details.value?.isRestoring == true
        return facts
    }
}

extension MemberDetails {
    fileprivate var reachesQuorum: Bool { readFailure == .success(nil) }

    fileprivate var clockAheadSeconds: Double? {
        guard let microseconds = backup.value?.nowUs, microseconds > 0 else { return nil }
        let now = Double(microseconds) / 1e6
        return now > backupTime.received ? now - backupTime.received : min(0, now - backupTime.sent)
    }
}

extension KeyspaceFacts {
    fileprivate init(_ wire: Spine_V1_KeyspaceState, _ group: GroupFacts) {
        self.init(group, replicasWanted: Int(wire.replicasWanted))
        awaitingRebuild = wire.replicas.filter { $0.rebuild == .expected }.map(\.voter.name)
        withoutSpare = wire.replicas.filter { $0.rebuild == .noMemberInZone }.map(\.voter.name)
        isRestoring = wire.restoring
    }
}

extension DocumentFacts {
    fileprivate init(_ wire: Spine_V1_DocumentReport) {
        self.init()
        (damaged, otherClusters) = (wire.damagedCount, Int(wire.otherClusters))
        (bytes, bytesMax) = (Double(wire.bytes), Double(wire.bytesMax))
        failure = [wire.failure, wire.collectionFailure].first { !$0.isEmpty }
    }
}

extension BackupFacts {
    fileprivate init(_ wire: Spine_V1_BackupStatus) {
        self.init()
        func age(_ microseconds: UInt64) -> Double? {
            microseconds == 0 ? nil : max(0, (Double(wire.nowUs) - Double(microseconds)) / 1e6)
        }
        (isEnabled, awaitsRelease) = (wire.hasSettings, wire.paused || wire.awaitsRelease)
        alarm = wire.alarm.isEmpty ? nil : wire.alarm
        (pointAgeSeconds, archiveAgeSeconds) = (age(wire.lastPointUs), age(wire.archivedThroughUs))
        fullEverySeconds = Double(wire.settings.fullEverySeconds)
        archiveIntervalSeconds = Double(wire.settings.archiveIntervalSeconds)
        guard wire.hasStandby else { return }
        var found = Standby()
        (found.lagSeconds, found.copyAgeSeconds) = (
            age(wire.standby.throughUs), age(wire.standby.fetchedUs)
        )
        found.delaySeconds = Double(wire.standby.delaySeconds)
        found.failure = wire.standby.failure.isEmpty ? nil : wire.standby.failure
        standby = found
    }
}
