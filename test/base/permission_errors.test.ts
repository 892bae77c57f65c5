import t from 'tap';
import { permissionDenied, requirements } from '../../src/model/wire_errors.js';

t.test('a denial advises adding a grant only if a role can have that grant', async (t) => {
  t.match(permissionDenied('ada', 'write', 1).message, /user ada lacks the grant write .* skerry role set/);
  t.match(permissionDenied('ada', requirements.server, 0).message, /only stores and placement members/);
  t.match(permissionDenied('ada', requirements.adminRole, 0).message, /does not have the role admin/);
  for (const grant of Object.values(requirements)) t.notMatch(permissionDenied('ada', grant, 0).message, /grant/);
});
