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
                try checkSubscriber(to: topic)
            } else {
                try access.require(.some(.search, of: hook.type))
                _ = try hook.search(in: view)
            }
        }
    }

    private func checkSubscriber(to topic: SubscriptionTopic) throws {
        guard
            access.grant.isUnrestricted
                || topic.right.isHeld(by: access.grant.services)
        else {
            throw FHIRFailure.insufficientScope(
                "These events need the scope or role \(topic.right)")
        }
    }

}
