/// A kind of caller, as the model sees it.
struct LifeCaller {
    enum Kind: String, CaseIterable {
        case admin, system, user, anonymous
        /// Users with `spine/restricted`, and with `spine/emergency` and a reason.
        case trusted, emergency
        /// An administrator with `spine/override`.
        case overrider
        /// The app of the patient that a request is about, and another patient's app.
        case patient, stranger
    }

    enum Channel { case fhir, service, console, notification }

    static let reason = "unconscious"
    private static let roles = [
        "pds.worker", "pds.subscriber", "scr.writer", "eps.tracker", "eps.prescriber:Y99999",
        "eps.dispenser:FA001", "eps.dispenser:FA002", "nrl.producer:Y05868", "nrl.consumer:Y05868",
    ].map { " spine/" + $0 }.joined()

    let kind: Kind
    /// The NHS number in an app's token.
    var patient: String?
    /// The token says that it names an NHS number, and not the id of a Patient.
    var signsInByNumber = false

    var isUser: Bool { [.user, .trusted, .emergency].contains(kind) }

    var authorization: String? {
        let scopes: String? =
            switch kind {
            case .anonymous: nil
            case .admin: "system/*.cruds" + Self.roles
            case .overrider: "system/*.cruds spine/override spine/expunge spine/audit" + Self.roles
            case .system: "system/*.crds system/Task.u spine/pds.application spine/scr.application"
            case .user: "user/*.cruds" + Self.roles
            case .trusted: "user/*.cruds spine/restricted" + Self.roles
            case .emergency: "user/*.cruds spine/emergency" + Self.roles
            // The rights must do nothing for an app.
            case .patient, .stranger:
                "patient/*.cruds spine/pds.patient spine/restricted spine/override"
            }
        let actor: String = signsInByNumber ? TestGatekeeper.login : kind.rawValue
        return scopes.map { "Bearer \(actor);\(patient ?? "");\($0)" }
    }

    func administers(on channel: Channel) -> Bool {
        channel == .fhir && (kind == .admin || kind == .overrider)
    }

    func mayOverride(_ rule: LifeModel.Rule, on channel: Channel) -> Bool {
        guard channel != .notification else { return false }
        return switch rule {
        case .scope, .unowned: false
        case .optOut: kind == .overrider && channel != .service
        case .label, .restriction: kind == .trusted || kind == .emergency && channel != .console
        }
    }
}
