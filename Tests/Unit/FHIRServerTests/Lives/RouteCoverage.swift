import FHIRDatabase
import JSON

@testable import FHIRServer

/// The server's own tables of routes, and the callers that have tried each route.
struct RouteCoverage {
    static let console = "console"
    static let notifications = (fhir: "notification", pds: "PDS event", eps: "EPS event")

    private var described: [(method: String, path: [Substring], name: String)] = []
    private var tried: [String: Set<LifeCaller.Kind>] = [:]
    private var succeeded: Set<String> = []

    init(_ facades: [any FHIRFacade]) {
        for facade in facades {
            for route in facade.openAPI["paths"]?.object?.members ?? [] {
                let path = facade.mount + route.name
                for member in route.value.object?.members ?? []
                where member.value["responses"] != nil {
                    let method = member.name.uppercased()
                    described.append((method, path.split(separator: "/"), "\(method) \(path)"))
                }
            }
        }
    }

    /// Empty if the request has no route.
    func routes(of request: RuleRequest, on channel: LifeCaller.Channel) -> [String] {
        let path = request.path.prefix { $0 != "?" }.split(separator: "/")
        if channel == .console { return [Self.console] }
        if channel == .service {
            return described.filter { route in
                route.method == request.method
                    && route.path.elementsEqual(path) { $0 == $1 || $0.hasPrefix("{") }
            }.map(\.name)
        }
        guard let route = try? FHIRRoute(path.dropFirst().map { String($0) }),
            let method = FHIRMethod(rawValue: request.method),
            let interaction = FHIRRequest(method: method, route: route, base: "").interaction
        else { return [] }
        return [interaction.rawValue] + (route.operation.map { [Self.name($0)] } ?? [])
    }

    mutating func note(_ routes: [String], by caller: LifeCaller.Kind, succeeded: Bool) {
        for route in routes { tried[route, default: []].insert(caller) }
        if succeeded { self.succeeded.formUnion(routes) }
    }

    /// Every kind of caller must try each route, and one must succeed.
    var gaps: [String] {
        var routes: [String] = FHIRInteraction.allCases.map(\.rawValue) + [Self.console]
        routes += (FHIROperation.all + FHIROperation.exportURLs).map(Self.name)
        routes += described.map(\.name)
        var gaps: [String] = routes.compactMap { route in
            let missing = LifeCaller.Kind.allCases.filter { tried[route]?.contains($0) != true }
            return missing.isEmpty ? nil : "\(route) was not tried by \(missing.map(\.rawValue))"
        }
        for route in routes + [
            Self.notifications.fhir, Self.notifications.pds, Self.notifications.eps,
        ]
        // These need a document bucket. Tests/Process/FHIR/documents_test.py checks their scopes, policy and audit.
        // BinaryProtectionTests checks `$unprotect`.
        where !succeeded.contains(route)
            && !["$content", "$unprotect"].contains(where: route.hasSuffix)
        {
            gaps.append("\(route) never succeeded")
        }
        return gaps
    }

    private static func name(_ operation: FHIROperation) -> String {
        "\(operation.types?.joined(separator: ",") ?? "*")/$\(operation.name)"
    }
}
