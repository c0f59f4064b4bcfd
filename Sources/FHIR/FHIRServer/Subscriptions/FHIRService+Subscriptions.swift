import AccessModel
import FHIRDatabase
import FHIRSearch
import RecordModel

extension FHIRService {
    var subscriptionRules: SubscriptionRules {
        SubscriptionRules(
            countMax: settings.subscriptions.countMax,
            countPerCallerMax: settings.subscriptions.countPerCallerMax
        ) { subscription, view in
            let hook = try RestHook(subscription, settings)
            if let topic = hook.topic {
                try checkSubscriber(to: topic, base: view.base)
            } else {
                try access.require(.some(.search, of: hook.type))
                if hook.changes != nil, db.clusterLevel < ChangeTopic.level {
                    throw RestHook.failure(
                        "criteria",
                        "this topic needs cluster level \(ChangeTopic.level.rawValue) (spinectl upgrade status)",
                        .notSupported)
                }
                _ = try hook.search(in: view)
            }
        }
    }

    private func checkSubscriber(to topic: SubscriptionTopic, base: String) throws {
        guard
            access.grant.isUnrestricted
                || topic.right.isHeld(by: access.grant.services)
        else {
            throw FHIRFailure.insufficientScope(
                "These events need the scope or role \(topic.right)")
        }
        // A leader of an earlier release would deliver nothing.
        try ResourceStore(service: self, base: base).requireLevelThree()
        if db.clusterLevel < topic.level {
            throw FHIRFailure(
                422, .notSupported,
                "Filters need cluster level \(topic.level.rawValue) (spinectl upgrade status)",
                expression: "Subscription.criteria")
        }
        guard db.canHoldRegistry else {
            throw FHIRFailure(
                422, .notSupported,
                "Subscription.criteria: in a base with partitions, these events need cluster level 4",
                expression: "Subscription.criteria")
        }
    }

}
