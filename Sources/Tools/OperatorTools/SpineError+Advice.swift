import Primitives
import SpineClient

extension SpineError {
    /// The message with the `spinectl` option or verb that helps; nil if there is none.
    package var advice: String? {
        remedy.map { [message, detail, $0].compactMap(\.self).joined(separator: ": ") }
    }

    package var remedy: String? {
        switch cause {
        case .permissionDenied:
            "`spinectl user show NAME` and `role show ROLE` show the user's rights"
        case .userMissing:
            "this cluster needs a user; give --credentials FILE, or set SPINE_USER and SPINE_PASSWORD"
        case .mayRequireTLS:
            "give --cacert FILE, and endpoints without http://"
        default:
            nil
        }
    }
}
