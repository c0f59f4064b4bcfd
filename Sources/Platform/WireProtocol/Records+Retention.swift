import Primitives
import RecordModel

extension Retention {
    package init(_ wire: Spine_V1_RetentionPolicy) throws(EtcdError) {
        switch wire.keeps {
        case .all: self = .all
        case .uncompacted: self = .uncompacted
        case .ageSeconds(let seconds): self = .age(seconds: seconds)
        case .revisions(let count): self = .revisions(count)
        // One that is not known here may keep more than any other.
        case nil:
            throw .malformed("the retention policy is empty, or this release does not support it")
        }
    }
}

extension Spine_V1_RetentionPolicy {
    package init(_ retention: Retention) {
        self.init()
        switch retention {
        case .all: all = Spine_V1_Everything()
        case .uncompacted: uncompacted = Spine_V1_Uncompacted()
        case .age(let seconds): ageSeconds = seconds
        case .revisions(let count): revisions = count
        }
    }
}

extension Spine_V1_HoldStatus {
    package init(_ hold: RetentionHold) {
        self.init()
        name = String(decoding: hold.name, as: UTF8.self)
        revision = hold.revision.rawValue
        expiresAt = Spine_V1_HybridTime(HybridTimestamp(microseconds: hold.expiry))
    }
}

extension Spine_V1_RetentionResponse {
    package init(_ status: RetentionStatus) {
        self.init()
        policy = Spine_V1_RetentionPolicy(status.retention)
        holds = status.holds.map(Spine_V1_HoldStatus.init)
        historyFloor = status.historyFloor.rawValue
    }
}
