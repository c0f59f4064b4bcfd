import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

extension FHIRService {
    var subscriptionRules: SubscriptionRules {
        SubscriptionRules(
            countMax: settings.subscriptions.countMax,
            countPerCallerMax: settings.subscriptions.countPerCallerMax, topic: ChangeTopic.url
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

    /// For the response to the write of a Subscription.
    func caveat(onSubscription subscription: JSONObject) -> String? {
        do { return try RestHook(subscription, settings).caveatOnCodes } catch {
            return nil  // Only one that is switched off can be stored with such a fault.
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

    /// `$status`. An instance ignores the parameters `id` and `status`, as the backport says.
    func subscriptionStatus(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(
            only: call.id == nil ? ["id", "status", "_count", "_page"] : ["id", "status"])
        var bundle = JSONObject(["resourceType": "Bundle", "type": "searchset"])
        var (subscriptions, notices): ([Resource], [String]) = ([], [])
        if call.id == nil {
            let items: [QueryItem] = try call.queryItems()
            let page: SearchsetPage = try await db.search(statusSearch(items, call.request.base))
            (subscriptions, notices) = (page.matches, page.notices)
            bundle["total"] = page.total.map { .number("\($0)") }
            bundle["link"] = page.asked.paging.links(
                call.request.base + "/Subscription/$status",
                items.filter { !Paging.names.contains($0.name) }, next: page.next)
        } else {
            subscriptions = [try await db.withAuditedView(for: .read) { try call.instance(in: $0) }]
            bundle["total"] = .number("1")
        }
        var entries: [JSONValue] = []
        for subscription in subscriptions {
            let events: EventCount? =
                ChangeTopic.isNamed(by: subscription.tree)
                ? try await db.eventCount(ofSubscription: subscription.key.id) : nil
            let status = SubscriptionStatus(
                kind: .query, subscription: subscription, events: events?.totalWithWaiting,
                base: call.request.base)
            entries.append(status.searchEntry)
        }
        entries += notices.map { Self.outcomeEntry($0, .incomplete) }
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        return FHIRAnswer(status: 200, body: .object(bundle))
    }

    /// The repetitions of a parameter are alternatives, unlike those of a search.
    private func statusSearch(_ items: [QueryItem], _ base: String) throws(FHIRFailure)
        -> SearchsetRequest
    {
        // The last `_count` applies.
        var search: [QueryItem] = [QueryItem(name: "_count", value: "100")]
        search += items.filter { Paging.names.contains($0.name) }
        let statuses: [String] = ["requested", "active", "error", "off"]
        for (name, code) in [("id", "_id"), ("status", "status")] {
            let values: [String] = items.filter { $0.name == name }.flatMap {
                $0.value.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
            }
            guard
                values.allSatisfy({ name == "id" ? ResourceID.isValid($0) : statuses.contains($0) })
            else {
                let expected =
                    name == "id" ? "a FHIR id" : "one of " + statuses.joined(separator: ", ")
                throw FHIRFailure(400, .value, "Parameter '\(name)' of $status takes \(expected)")
            }
            if !values.isEmpty {
                search.append(QueryItem(name: code, value: values.joined(separator: ",")))
            }
        }
        return try SearchsetRequest(.type("Subscription"), search, base: base, limits)
    }
}
